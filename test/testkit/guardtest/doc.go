// Package guardtest provides a misbehaving gRPC client for tests, which writes raw HTTP/2 frames to
// one connection. A real client obeys the server's settings and flow-control windows, so it cannot
// test how the server handles a client that ignores them.
//
// The client reads everything that the server sends, and acknowledges SETTINGS and PING frames. It
// sends no window updates, so the server can send only as much as the initial windows allow.
package guardtest
