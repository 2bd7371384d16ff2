// Package remotestore connects tiered storage to an object store. It gives every request a deadline,
// and limits the workers and the memory that requests use.
package remotestore
