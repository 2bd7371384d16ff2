// Package tlsbatch sends many TLS records with one system call. On its own, crypto/tls starts a
// record with each Write, and makes a system call for each record.
//
//	WriteBuffers --full records--> tls.Conn --encrypted records--> collector --256 KiB--> socket
//
// Create the connection with Server, and write large messages with WriteBuffers. No bytes remain
// buffered once a write has returned, so there is nothing to flush, and an idle connection holds no
// buffer. A Budget limits the buffers that blocked writes can hold.
//
// The package sets no deadlines and starts no goroutine.
package tlsbatch
