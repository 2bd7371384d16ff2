//go:build !unix

package output

import "os"

// watchClosed does nothing on this platform. The next write detects a closed pipe.
func watchClosed(*os.File, func()) (stop func()) { return func() {} }
