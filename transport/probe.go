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

// Probe asks the node at a peer address what its store holds. It needs no identity. ctx bounds it. certs are the
// asking node's; nil = plaintext. A node that says it is one which its certificate does not speak for has not answered.
func Probe(ctx context.Context, addr string, certs *tlsfiles.Files) (*raftv1.ProbeResponse, error) {
	conn, err := dial.Node(addr, grpc.WithTransportCredentials(certs.Dial(nil, nil)),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(probeBytesMax)))
	if err != nil {
		return nil, fmt.Errorf("probe peer at %s: %w", addr, err)
	}
	defer func() { _ = conn.Close() }() // it reports only that it was closed before
	var who grpcpeer.Peer
	resp, err := raftv1.NewRaftServiceClient(conn).Probe(ctx, &raftv1.ProbeRequest{}, grpc.Peer(&who))
	if err == nil && resp.GetNodeId() > 0 { // one that joins has no id yet
		err = speaksFor(tlsfiles.CertOf(grpcpeer.NewContext(ctx, &who)), resp.GetNodeId())
	}
	if err != nil {
		return nil, fmt.Errorf("probe peer at %s: %w", addr, err)
	}
	return resp, nil
}

// speaksFor says whether a certificate speaks for a node; nil, as in plaintext, does.
func speaksFor(cert *x509.Certificate, node uint64) error {
	if err := tlsfiles.CheckNode(cert, node); err != nil {
		return fmt.Errorf("%w: %w", ErrWrongCert, err)
	}
	return nil
}
