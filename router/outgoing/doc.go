// Package outgoing moves record batches from the store to a socket through pooled memory, without
// copying large batches again.
//
//	store --one read--> Memory <--refers to it-- Message --> gRPC frames, or writev
//
// A Memory belongs to one response. Its owner reads entries into it, rewrites offsets
// in place, and sends a Message that refers to the batches. Only after the whole message has been
// written may Release return the memory to the pool. A response that is dropped releases nothing,
// and the garbage collector frees its memory.
//
// The package knows neither record formats nor protocols, and starts no goroutine.
package outgoing
