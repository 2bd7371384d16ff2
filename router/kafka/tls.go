package kafka

import (
	"context"
	"crypto/tls"
	"io"
	"net"
	"time"

	"github.com/multiraftd/multiraftd/transport/tlsbatch"
)

// tlsHandshakeByte is the first byte of a TLS connection. A valid Kafka request never starts with
// this byte, because a size prefix that starts with it exceeds every request size limit.
const tlsHandshakeByte = 0x16

// handshakeTLS performs the TLS handshake if TLS is configured. If TLS is optional and the client
// uses plaintext, it returns the raw connection and the byte that it read to detect this.
func (s *ListenerSecurity) handshakeTLS(
	ctx context.Context, raw net.Conn, budget *tlsbatch.Budget,
) (c net.Conn, peeked []byte, err error) {
	if s.TLS == nil {
		return raw, nil, nil
	}

	if s.AllowsPlaintext {
		peeked = make([]byte, 1)
		if err := raw.SetReadDeadline(time.Now().Add(idleTimeout)); err != nil {
			return raw, nil, err
		}
		if _, err := io.ReadFull(raw, peeked); err != nil || peeked[0] != tlsHandshakeByte {
			return raw, peeked, err
		}
		if err := raw.SetReadDeadline(time.Time{}); err != nil {
			return raw, nil, err
		}
	}

	ctx, cancel := context.WithTimeout(ctx, handshakeTimeout)
	defer cancel()

	t := tlsbatch.Server(&peekedConn{raw, peeked}, s.tlsConfig(), budget)
	return t, nil, t.HandshakeContext(ctx)
}

// tlsConfig returns the TLS configuration for Kafka clients. It allows TLS 1.2, which older Java
// clients need.
func (s *ListenerSecurity) tlsConfig() *tls.Config {
	cfg := s.TLS.Server().Clone()
	cfg.NextProtos = nil
	cfg.MinVersion = tls.VersionTLS12
	cfg.CipherSuites = []uint16{
		tls.TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256, tls.TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256,
		tls.TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384, tls.TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384,
		tls.TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256, tls.TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256,
	}

	if s.ClientAuth != nil {
		cfg.ClientAuth = *s.ClientAuth
	}
	return cfg
}

// peekedConn is a connection whose Read first returns peekedBytes, which were consumed to
// detect TLS.
type peekedConn struct {
	net.Conn
	peekedBytes []byte
}

// Read implements net.Conn.
func (r *peekedConn) Read(b []byte) (int, error) {
	if len(r.peekedBytes) == 0 {
		return r.Conn.Read(b)
	}
	n := copy(b, r.peekedBytes)
	r.peekedBytes = r.peekedBytes[n:]
	return n, nil
}
