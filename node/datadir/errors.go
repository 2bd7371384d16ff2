package datadir

import "fmt"

// DataError reports that a node cannot run on its data directory. The stored data is left
// unchanged.
type DataError struct{ Reason string }

// Error returns Reason.
func (e *DataError) Error() string { return e.Reason }

// StorageError reports that the node's storage has failed or is corrupt. The node acknowledges no
// writes after the failure.
type StorageError struct{ Err error }

// Error describes the storage failure.
func (e *StorageError) Error() string { return fmt.Sprintf("storage failed: %v", e.Err) }

// Unwrap returns the cause.
func (e *StorageError) Unwrap() error { return e.Err }
