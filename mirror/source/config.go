package source

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kversion"
	"github.com/twmb/franz-go/pkg/sasl"
)

const dialTimeout = 10 * time.Second

type dialFunc func(ctx context.Context, addr string) (net.Conn, error)

// Config describes how to reach a cluster. A literal is a valid plaintext configuration.
type Config struct {
	// Brokers holds the bootstrap addresses.
	Brokers []string

	// Dial opens the connection below TLS, to a broker or a token endpoint. Nil selects TCP.
	Dial func(ctx context.Context, addr string) (net.Conn, error)

	clientID string

	// Secrets stay inside closures, where fmt cannot print them. Nil turns the feature off.
	newTLS  func(host string) *tls.Config
	newSASL func() sasl.Mechanism
}

// Open returns a client whose responses are bounded in size. The options in more cannot replace
// the dialer or the maximum API versions, because the bound depends on them.
func (c *Config) Open(more ...kgo.Opt) (*kgo.Client, error) {
	if len(c.Brokers) == 0 {
		return nil, errors.New("open the source cluster: no broker address; set bootstrap.servers")
	}

	versions := kversion.Stable()
	for key, layout := range layouts {
		versions.SetMaxKeyVersion(int16(key), layout.versionMax)
	}

	brokers := new(atomic.Int64)
	dial := func(ctx context.Context, _, addr string) (net.Conn, error) {
		conn, err := c.connect(ctx, addr)
		if err != nil {
			return nil, err
		}

		return &guardedConn{Conn: conn, addr: addr, brokers: brokers}, nil
	}

	opts := []kgo.Opt{kgo.SeedBrokers(c.Brokers...), kgo.DisableClientMetrics(), kgo.FetchMaxBytes(4 << 20)}
	if c.clientID != "" {
		opts = append(opts, kgo.ClientID(c.clientID))
	}
	if c.newSASL != nil {
		opts = append(opts, kgo.SASL(c.newSASL()))
	}

	if c.newTLS != nil && len(c.newTLS("").Certificates) > 0 {
		opts = append(opts, kgo.WithContext(context.WithValue(context.Background(), hasCertificateKey{}, true)))
	}

	opts = append(opts, more...)
	opts = append(opts, kgo.Dialer(dial), kgo.MaxVersions(versions))

	return kgo.NewClient(opts...)
}

// hasCertificateKey marks the context of a client that has a certificate. The client's options do not
// show that, because TLS is inside its dialer.
type hasCertificateKey struct{}

// isAnonymous reports whether a client from Open connects without any credentials.
func isAnonymous(client *kgo.Client) bool {
	mechanisms, _ := client.OptValue(kgo.SASL).([]sasl.Mechanism)
	return len(mechanisms) == 0 && client.Context().Value(hasCertificateKey{}) == nil
}

func (c *Config) dial(ctx context.Context, addr string) (net.Conn, error) {
	if c.Dial != nil {
		return c.Dial(ctx, addr)
	}
	return new(net.Dialer).DialContext(ctx, "tcp", addr)
}

func (c *Config) connect(ctx context.Context, addr string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()

	host, _, err := net.SplitHostPort(addr)
	if err != nil {
		return nil, err
	}

	conn, err := c.dial(ctx, addr)
	if err != nil || c.newTLS == nil {
		return conn, err
	}

	secure := tls.Client(conn, c.newTLS(host))
	err = secure.HandshakeContext(ctx)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("TLS handshake with %s: %w", addr, err), conn.Close())
	}

	return secure, nil
}
