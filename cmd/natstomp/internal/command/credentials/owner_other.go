//go:build !unix

package credentials

import "os"

// copyOwner does nothing, because a new file inherits the permissions of its directory.
func copyOwner(*os.File, os.FileInfo) error { return nil }
