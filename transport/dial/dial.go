package dial

import (
	"context"
	"errors"
	"net"
	"net/url"
	"slices"
	"time"

	"google.golang.org/grpc"

	"github.com/multiraftd/multiraftd/transport/packing"
)

// NewNodeConn returns a gRPC client connection to the node at addr (host:port). It connects on
// first use, and verifies certificates against the host in addr. opts override the defaults. If
// they include a custom dialer, it receives addr unresolved.
func NewNodeConn(addr string, opts ...grpc.DialOption) (*grpc.ClientConn, error) {
	all := slices.Concat([]grpc.DialOption{grpc.WithContextDialer(TCP), grpc.WithNoProxy()},
		packing.DialOptions(), opts)
	return grpc.NewClient("passthrough:///"+url.PathEscape(addr), all...)
}

// TCP connects to addr. If the host name has several addresses, it tries them in turn and splits
// the remaining time of ctx among them, so that one unresponsive address cannot use it all.
func TCP(ctx context.Context, addr string) (net.Conn, error) {
	return dialFirstReachable(ctx, addr, new(net.Dialer).DialContext)
}

type dialFunc func(ctx context.Context, network, addr string) (net.Conn, error)

func dialFirstReachable(ctx context.Context, addr string, dial dialFunc) (net.Conn, error) {
	host, port, err := net.SplitHostPort(addr)
	// Skip the DNS lookup if the host is empty (which means this machine) or addr is malformed. In
	// the second case, dial returns the error.
	if err != nil || host == "" {
		return dial(ctx, "tcp", addr)
	}

	found, err := sharedDNSCache.lookupAddrs(ctx, host)
	if err != nil {
		return nil, err
	}

	var failures []error
	for i, ip := range found {
		conn, err := dialWithShareOfTimeout(ctx, len(found)-i, net.JoinHostPort(ip, port), dial)
		if err == nil {
			return conn, nil
		}
		failures = append(failures, err)
	}

	return nil, errors.Join(failures...)
}

// dialWithShareOfTimeout dials addr, which is one of addrsLeft addresses still to be tried. It uses
// only an equal share of the time left in ctx, so that the other addresses get their turn.
func dialWithShareOfTimeout(ctx context.Context, addrsLeft int, addr string, dial dialFunc) (net.Conn, error) {
	if end, ok := ctx.Deadline(); ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, time.Until(end)/time.Duration(addrsLeft))
		defer cancel()
	}
	return dial(ctx, "tcp", addr)
}
