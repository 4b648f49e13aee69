// Package isolation tests that permissions, user shares and limits protect one user from known attacks by another.
//
// TestIsolation runs the natstomp binary with logins and a policy. A well-behaved user, ann, sends, receives and
// commits at a steady rate, while a hostile user, eve, runs one attack. ann must see no error, lose no message and keep
// a low latency. Each attack gets a new server. To add an attack, add an entry to the table in attacks_test.go.
//
// The test measures latency, so it runs only in make test-long and needs an idle machine.
package isolation
