// Package pressure keeps the process below a memory limit. Near the limit it pauses publishers, and if that does not
// help, it asks the server to close the connections that hold the most queued data.
package pressure
