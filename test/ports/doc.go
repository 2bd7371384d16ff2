// Package ports reserves loopback TCP ports for servers that tests start, stop and restart.
//
// A test that finds a free port by listening and closing can lose that port to another listener or
// to an outgoing connection. A reservation keeps a socket bound to the port without listening on
// it. The kernel then assigns the port to no other socket, connections to it are refused while the
// server is down, and a server that sets SO_REUSEADDR, as every Go server does, can listen on it.
// That server may be another process, which an open net.Listener would not allow.
//
// Only Linux lets a listener share a port in this way. On other systems a reservation checks that
// the port is free and holds nothing.
package ports
