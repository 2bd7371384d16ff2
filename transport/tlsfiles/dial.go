package tlsfiles

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"syscall"

	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
)

// Dial returns credentials for connections to servers: those of the files as they are at each handshake, or plaintext
// for nil Files. accept judges the server's certificate beyond what TLS does; failed hears of handshakes that fail, with
// the address. Both may be nil.
func (f *Files) Dial(accept func(*x509.Certificate) error, failed func(addr string, err error)) credentials.TransportCredentials {
	if f == nil {
		return insecure.NewCredentials()
	}
	if accept == nil {
		accept = func(*x509.Certificate) error { return nil }
	}
	if failed == nil {
		failed = func(string, error) {}
	}
	return &dialing{files: f, accept: accept, failed: failed}
}

type dialing struct {
	files  *Files
	accept func(*x509.Certificate) error
	failed func(addr string, err error)
}

// ClientHandshake is part of credentials.TransportCredentials.
func (d *dialing) ClientHandshake(ctx context.Context, authority string, raw net.Conn) (net.Conn, credentials.AuthInfo, error) {
	// The zone of an IPv6 address is this host's affair: no certificate has it.
	name, port, err := net.SplitHostPort(authority)
	if err == nil {
		name, _, _ = strings.Cut(name, "%")
		authority = net.JoinHostPort(name, port)
	}
	conn, info, err := credentials.NewTLS(d.files.current().client).ClientHandshake(ctx, authority, raw)
	if err != nil && d.files.cfg.Optional && speaksPlaintext(err) {
		return plaintext(ctx, raw)
	}
	if err != nil {
		err = explain(err)
		d.failed(authority, err)
		return nil, nil, err
	}
	if shown, ok := info.(credentials.TLSInfo); ok {
		err = d.accept(shown.State.PeerCertificates[0])
	}
	if err != nil {
		d.failed(authority, err)
		return nil, nil, errors.Join(err, conn.Close())
	}
	return conn, info, nil
}

// speaksPlaintext says whether a handshake has failed because there is no TLS on the other side. A server without it closes the
// connection, or is heard before it does.
func speaksPlaintext(err error) bool {
	var garbage tls.RecordHeaderError
	return errors.As(err, &garbage) || errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET)
}

// plaintext connects once more to where a handshake has failed, and leaves it out.
func plaintext(ctx context.Context, raw net.Conn) (net.Conn, credentials.AuthInfo, error) {
	_ = raw.Close() // it is of no use any more
	again, err := new(net.Dialer).DialContext(ctx, raw.RemoteAddr().Network(), raw.RemoteAddr().String())
	if err != nil {
		return nil, nil, err
	}
	return insecure.NewCredentials().ClientHandshake(ctx, "", again)
}

// explain says what Go's words for it mean.
func explain(err error) error {
	var garbage tls.RecordHeaderError
	if errors.As(err, &garbage) {
		return fmt.Errorf("the server does not use TLS on this address: %w", err)
	}
	return err
}

// ServerHandshake is part of credentials.TransportCredentials.
func (d *dialing) ServerHandshake(net.Conn) (net.Conn, credentials.AuthInfo, error) {
	return nil, nil, errors.New("tlsfiles: cannot perform a server handshake with client-side credentials")
}

// Info is part of credentials.TransportCredentials.
func (d *dialing) Info() credentials.ProtocolInfo {
	return credentials.ProtocolInfo{SecurityProtocol: "tls"}
}

// Clone is part of credentials.TransportCredentials.
func (d *dialing) Clone() credentials.TransportCredentials {
	return &dialing{d.files, d.accept, d.failed}
}

// OverrideServerName is part of credentials.TransportCredentials.
func (d *dialing) OverrideServerName(string) error {
	return errors.New("tlsfiles: the server name is taken from the address and cannot be overridden")
}
