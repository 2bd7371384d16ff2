// Package tcpproxy forwards connections to a server, so that a test can cut them or corrupt their data.
package tcpproxy
