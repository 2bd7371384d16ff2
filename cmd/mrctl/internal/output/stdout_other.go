//go:build !unix

package output

import "os"

// whenUnread does nothing: the next write will tell.
func whenUnread(*os.File, func()) (stop func()) { return func() {} }
