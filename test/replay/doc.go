// Package replay tests store.max_messages, x-start:last:<n> and limits.replay_bytes end to end.
package replay
