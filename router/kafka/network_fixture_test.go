package kafka_test

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"net/http"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/nodes"
)

// newKafkaClient returns a franz-go client on the test's network. The caller must close it.
func newKafkaClient(t testing.TB, opts ...kgo.Opt) (*kgo.Client, error) {
	return kgo.NewClient(onTestNetwork(t, opts)...)
}

// onTestNetwork returns opts with the options that every franz-go client in a test needs.
func onTestNetwork(t testing.TB, opts []kgo.Opt) []kgo.Opt {
	network := testkit.NetworkOf(t)
	defaults := []kgo.Opt{kgo.Dialer(network.DialContext)}

	hasFakeClock := network != testkit.Network{}
	if hasFakeClock {
		defaults = append(defaults, kgo.WithDecompressor(bubbleDecompressor{kgo.DefaultDecompressor()}))
	}

	return append(defaults, opts...)
}

// tlsDialer replaces kgo.DialTLSConfig, which always dials a real socket.
func tlsDialer(t testing.TB, cfg *tls.Config) kgo.Opt {
	network := testkit.NetworkOf(t)
	cfg = cfg.Clone()
	cfg.ServerName = "127.0.0.1"

	return kgo.Dialer(func(ctx context.Context, _, addr string) (net.Conn, error) {
		plain, err := network.Dial(ctx, addr)
		if err != nil {
			return nil, err
		}

		conn := tls.Client(plain, cfg)
		err = conn.HandshakeContext(ctx)
		if err != nil {
			return nil, errors.Join(err, plain.Close())
		}
		return conn, nil
	})
}

// dialGRPC opens a gRPC connection on the test's network. The caller must close it.
func dialGRPC(t testing.TB, addr string, creds credentials.TransportCredentials) (*grpc.ClientConn, error) {
	return grpc.NewClient(addr, nodes.DialOption(t), grpc.WithTransportCredentials(creds))
}

// newHTTPClient returns a client on the test's network that keeps no connection open.
func newHTTPClient(t testing.TB) *http.Client {
	transport := &http.Transport{DialContext: testkit.NetworkOf(t).DialContext, DisableKeepAlives: true}
	return &http.Client{Transport: transport}
}
