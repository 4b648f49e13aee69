// Package credentials implements the user command, which edits the users file, and the admin-token command.
package credentials
