package guard

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"strconv"
	"strings"
	"syscall"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
)

// Credentials are TLS for the server on l, which must be given them: from then on frames are looked for within TLS.
// config is asked at each handshake; failed hears which host's handshake failed, and why. A host that only connects and
// goes, as probes of ports do, has not failed.
//
// The server's ConnectionTimeout ends a handshake too; what it may hold until then is bounded.
func (l *Listener) Credentials(config func() *tls.Config, failed func(host string, err error)) credentials.TransportCredentials {
	l.secure = true
	return &opening{l, config, failed}
}

// TakePlaintext has the server take clients without TLS as well, for as long as not all of them have changed over.
func (l *Listener) TakePlaintext() { l.both = true }

type opening struct {
	listener *Listener
	config   func() *tls.Config
	failed   func(host string, err error)
}

var (
	errForeign       = errors.New("guard: cannot start the handshake: the connection was accepted by a different listener")
	errNoHTTP2       = errors.New("the client does not offer HTTP/2 (ALPN h2)")
	errLongHandshake = fmt.Errorf("TLS handshake exceeds %d bytes", handshakeBytesMax)
)

// ServerHandshake is part of credentials.TransportCredentials.
func (o *opening) ServerHandshake(raw net.Conn) (net.Conn, credentials.AuthInfo, error) {
	a, ok := raw.RemoteAddr().(*addr) // raw may be wrapped
	if !ok || a.conn.listener != o.listener {
		return nil, nil, errForeign
	}
	t := tls.Server(raw, o.config())
	err := t.Handshake()
	if err == nil && t.ConnectionState().NegotiatedProtocol == "" {
		err = errNoHTTP2
	}
	if err == nil {
		a.conn.shook()
		info := credentials.TLSInfo{State: t.ConnectionState(), CommonAuthInfo: credentials.CommonAuthInfo{SecurityLevel: credentials.PrivacyAndIntegrity}}
		return &opened{t, a.conn}, info, nil
	}
	if errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET) {
		_ = raw.Close() // the other side has
		return nil, nil, io.EOF
	}
	if errors.Is(err, errPlaintext) && o.listener.both {
		return insecure.NewCredentials().ServerHandshake(&unread{raw, a.conn.early})
	}
	o.listener.counters.Handshakes.Add(1)
	o.refuse(raw, a.conn, err)
	return nil, nil, err
}

// refuse closes a connection of which the handshake has failed. It waits until the client has gone, the handshake's
// deadline has passed or enough has come: whoever closes a connection with bytes unread resets it, and TLS's alert, or
// what is said in its place, may be lost.
func (o *opening) refuse(raw net.Conn, c *conn, err error) {
	if errors.Is(err, errPlaintext) {
		answerPlaintext(raw, c)
	}
	_, _ = io.CopyN(io.Discard, raw, handshakeBytesMax) // how it ends does not matter
	_ = raw.Close()                                     // nor this: it is of no use any more
	o.failed(c.host, err)
}

// The response to a client that starts HTTP/2 without TLS. Clients, including released ones, match
// "the client speaks plaintext" to add advice.
const (
	clientPreface          = "PRI *"
	frameSettings          = 0x4
	flagEndHeaders         = 0x4
	codeInadequateSecurity = 0xc
	wantsTLS               = "this address requires TLS, but the client speaks plaintext; configure the client with the cluster's CA certificate"
)

var errPlaintext = errors.New("the client sent plaintext HTTP/2 to a TLS listener")

// answerPlaintext answers the client's first call, as a gRPC server does, and ends the connection by GOAWAY. Errors show
// again when what the client still sends is read.
func answerPlaintext(raw net.Conn, c *conn) {
	_, _ = raw.Write(frame(frameSettings, 0, 0, nil)) // a server begins with it
	piece := make([]byte, frameHeaderBytes*clientPrefaceBytes)
	call := c.latest()
	for err := error(nil); call == 0 && err == nil; call = c.latest() {
		_, err = raw.Read(piece)
	}
	if call > 0 {
		_, _ = raw.Write(frame(frameHeaders, flagEndHeaders|flagEndStream, call, refusalHeaders()))
	}
	away := binary.BigEndian.AppendUint32(nil, call)
	away = binary.BigEndian.AppendUint32(away, codeInadequateSecurity)
	_, _ = raw.Write(frame(frameGoAway, 0, 0, append(away, wantsTLS...)))
}

func frame(kind, flags byte, stream uint32, payload []byte) []byte {
	b := []byte{0, byte(len(payload) >> 8), byte(len(payload)), kind, flags}
	return append(binary.BigEndian.AppendUint32(b, stream), payload...)
}

// refusalHeaders are UNAVAILABLE, with the reason, as a response that has nothing else, in HPACK without its tables.
func refusalHeaders() []byte {
	b := []byte{0x88} // :status 200
	for _, h := range [][2]string{{"content-type", "application/grpc"}, {"grpc-status", strconv.Itoa(int(codes.Unavailable))}, {"grpc-message", wantsTLS}} {
		b = append(append(b, 0, byte(len(h[0]))), h[0]...)
		b = append(append(b, byte(len(h[1]))), h[1]...) // all are shorter than 127
	}
	return b
}

// latest is the newest call on the connection; 0 = none.
func (c *conn) latest() uint32 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.newest
}

// shook says that the handshake is over.
func (c *conn) shook() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.shaken = -1
}

// ciphered takes what has been read of TLS records. Until the handshake is over there may be only so much. A connection
// that begins as HTTP/2 is one without TLS from then on.
func (c *conn) ciphered(b []byte, err error) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case c.shaken < 0:
		return len(b), err
	case c.shaken == 0 && strings.HasPrefix(string(b), clientPreface):
		c.plain = true
		c.in.feed(b)
		if c.listener.both {
			c.early = bytes.Clone(b)
		}
		return 0, errPlaintext
	}
	if c.shaken += len(b); c.shaken > handshakeBytesMax {
		return 0, errLongHandshake
	}
	return len(b), err
}

// unread is a connection of which the first bytes have been read, and have to be read again.
type unread struct {
	net.Conn
	early []byte
}

// Read is part of net.Conn.
func (u *unread) Read(b []byte) (int, error) {
	if len(u.early) == 0 {
		return u.Conn.Read(b)
	}
	n := copy(b, u.early)
	u.early = u.early[n:]
	return n, nil
}

// opened is a connection after its TLS handshake.
type opened struct {
	*tls.Conn
	guarded *conn
}

// Read is part of net.Conn.
func (o *opened) Read(b []byte) (int, error) {
	n, err := o.Conn.Read(b)
	if o.guarded.parting.Load() {
		return 0, o.guarded.part(o)
	}
	return o.guarded.came(b[:n], err)
}

// Write is part of net.Conn.
func (o *opened) Write(b []byte) (int, error) {
	n, err := o.Conn.Write(b)
	o.guarded.went(b[:n])
	return n, err
}

// Close is part of net.Conn. It says no TLS goodbye, which would wait for a client that takes nothing; HTTP/2 has its own.
func (o *opened) Close() error { return o.guarded.Close() }

// ClientHandshake is part of credentials.TransportCredentials.
func (o *opening) ClientHandshake(context.Context, string, net.Conn) (net.Conn, credentials.AuthInfo, error) {
	return nil, nil, errors.New("guard: cannot perform a client handshake with server-side credentials")
}

// Info is part of credentials.TransportCredentials.
func (o *opening) Info() credentials.ProtocolInfo {
	return credentials.ProtocolInfo{SecurityProtocol: "tls"}
}

// Clone is part of credentials.TransportCredentials.
func (o *opening) Clone() credentials.TransportCredentials {
	return &opening{o.listener, o.config, o.failed}
}

// OverrideServerName is part of credentials.TransportCredentials.
func (o *opening) OverrideServerName(string) error {
	return errors.New("guard: cannot override the server name of server-side credentials")
}
