// Package portable hides the differences between operating systems that several packages meet:
// error codes, the fsync of a directory, and files that the system adds to a directory. Code that
// only one package needs stays in that package, in a file named for its system.
//
// # Reserving ports
//
// [ReservePort] reserves loopback TCP ports for development clusters and tests, whose servers start,
// stop and restart.
//
// A program that finds a free port by listening and closing can lose that port to another listener or
// to an outgoing connection. A reservation instead keeps a socket bound to the port, without
// listening on it. This has three effects:
//   - The kernel assigns the port to no other socket.
//   - Connections to the port are refused while the server is down.
//   - A server that sets SO_REUSEADDR, as every Go server does, can still listen on the port. The
//     server may even be another process, which an open net.Listener would not allow.
//
// Only Linux lets a listener share a port in this way. On other systems a reservation checks that
// the port is free and holds nothing.
package portable
