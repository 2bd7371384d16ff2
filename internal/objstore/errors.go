package objstore

import "errors"

var (
	// ErrChanged means that a conditional write failed, because the object had other contents. Only
	// backups write conditionally.
	ErrChanged = errors.New("another backup was written to the same location concurrently")
	// ErrNotRegular means that a name in a [Directory] belongs to a symlink or a special file.
	ErrNotRegular = errors.New("not a regular file")
)
