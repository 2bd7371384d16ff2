//go:build !unix

package backup

import "os"

// lockDir does nothing, because this platform cannot lock a directory.
func lockDir(*os.File) error { return nil }

// syncDir does nothing, because this platform cannot fsync a directory and persists directory
// entries by itself.
func syncDir(*os.File) error { return nil }
