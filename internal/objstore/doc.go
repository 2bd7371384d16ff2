// Package objstore defines the object store that tiered storage and backups use, and implements it
// in a directory. Packages s3 and azure have the other implementations.
//
// Besides the methods of [Store], every implementation has Put and Get, which stream whole files,
// and List. Backups use those.
package objstore
