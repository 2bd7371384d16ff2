// Package guard limits the memory that untrusted clients can make a node's gRPC servers use. It
// understands HTTP/2 and gRPC framing, but none of the multiraftd protocols.
//
// A Listener limits the number of connections, in total and per host (see OverflowConfig for the
// exceptions), and closes connections whose writes stay blocked. It also parses the frames on each
// connection, because gRPC leaves three things unbounded:
//
//   - Partially received messages. gRPC immediately grants a message its whole announced size, so a
//     client could pin one maximum-size message per stream by never finishing them. When all
//     connections together exceed Limits.PartialMessageBytesMax, the connection with the oldest
//     incomplete message is closed. Config.CountsUnreadData extends this to the complete messages
//     that wait in a large flow control window.
//   - Concurrent calls. HTTP/2 limits them only per connection. Above Limits.StreamsMax in total, a
//     connection that has GuaranteedStreamsPerConn calls gets no more. A connection with fewer
//     still does, so a flood cannot lock out other clients. A call counts as soon as its HEADERS
//     frame is read, so a burst of calls is counted before any of them is admitted.
//   - The decoded size of a message. An empty list element takes two bytes on the wire and about a
//     hundred in memory. Codec counts the elements first and rejects a message that has too many
//     for its size.
//
// The package does not end individual calls, only whole connections (see CloseConnection). That is
// the only way to free the data that gRPC has queued for a client that does not read.
//
//	Accept -> conn.Read -> track partial messages -> over the limit? -> close the oldest
//	          conn.Write -> track the streams that the server ends
//	gRPC's reader -> Listener.admitCall: may this call start?
//
// With TLS (see Credentials), a connection is counted and its writes are limited from Accept on,
// and its frames are parsed after decryption. The TLS handshake has a size limit and is subject to
// gRPC's ConnectionTimeout. The tls.Config decides which certificates are valid.
//
//	Accept -> conn -> ServerHandshake: tls.Conn -> tlsConn.Read, tlsConn.Write -> as above
//
// For protocols other than HTTP/2 (Config.NonHTTP2), a Listener parses nothing. It only limits the
// connections and closes those whose writes stay blocked.
//
// The package starts no goroutine.
package guard
