package transport

import (
	"context"
	"crypto/x509"
	"fmt"

	"google.golang.org/grpc"
	grpcpeer "google.golang.org/grpc/peer"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/transport/dial"
	"github.com/multiraftd/multiraftd/transport/tlsfiles"
)

// Probe asks the node at a peer address for the state of its data directory, such as whether it has
// been bootstrapped. The caller need not be a cluster member. certs holds the caller's
// certificates; nil means plaintext. Probe fails if the server's certificate is not valid for the
// node ID in its response. opts are additional dial options, such as a custom dialer.
func Probe(
	ctx context.Context, addr string, certs *tlsfiles.Files, opts ...grpc.DialOption,
) (*raftv1.ProbeResponse, error) {
	defaults := []grpc.DialOption{
		grpc.WithTransportCredentials(certs.Dial(nil, nil)),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(probeResponseBytesMax)),
	}

	conn, err := dial.NewNodeConn(addr, append(defaults, opts...)...)
	if err != nil {
		return nil, fmt.Errorf("probe peer at %s: %w", addr, err)
	}
	defer func() { _ = conn.Close() }() // Close fails only if conn is already closed

	var who grpcpeer.Peer
	resp, err := raftv1.NewRaftServiceClient(conn).Probe(ctx, &raftv1.ProbeRequest{}, grpc.Peer(&who))
	if err == nil && resp.GetNodeId() > 0 { // a joining node has no ID yet
		err = checkNodeCert(tlsfiles.CertOf(grpcpeer.NewContext(ctx, &who)), resp.GetNodeId())
	}
	if err != nil {
		return nil, fmt.Errorf("probe peer at %s: %w", addr, err)
	}
	return resp, nil
}

// checkNodeCert returns an error unless cert is valid for node. A nil certificate, as on a
// plaintext connection, is accepted.
func checkNodeCert(cert *x509.Certificate, node uint64) error {
	if err := tlsfiles.CheckNode(cert, node); err != nil {
		return fmt.Errorf("%w: %w", ErrWrongCert, err)
	}
	return nil
}
