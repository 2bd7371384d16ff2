package node

import (
	"context"
	"errors"
	"log/slog"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/transport/tlsfiles"
	"github.com/multiraftd/multiraftd/transport/tlsfiles/issue"
)

// newCertFiles writes a new CA and a certificate for node id.
func newCertFiles(t *testing.T, id uint64) tlsfiles.Paths {
	t.Helper()
	dir := t.TempDir()
	p := tlsfiles.Paths{
		Cert: filepath.Join(dir, "n.crt"),
		Key:  filepath.Join(dir, "n.key"),
		CA:   filepath.Join(dir, "ca.crt"),
	}

	ca, root, err := issue.NewAuthority(time.Now().Add(time.Hour))
	if err != nil {
		t.Fatal(err)
	}

	own, err := ca.Node(id, []string{"127.0.0.1"}, ca.Until())
	if err := errors.Join(err, root.Write(p.CA, filepath.Join(dir, "ca.key")), own.Write(p.Cert, p.Key)); err != nil {
		t.Fatal(err)
	}
	return p
}

func TestPublicPeerAddrNeedsTLSOrInsecureFlag(t *testing.T) {
	secure := newCertFiles(t, 1)
	for name, tc := range map[string]struct {
		change func(*Config)
		want   string
	}{
		"neither": {func(*Config) {},
			"--peer-addr 0.0.0.0:7081 is not a loopback address, and peers are not authenticated: set --peer-tls-cert"},
		"TLS":                  {func(c *Config) { c.PeerTLS = secure }, ""},
		"TLS for clients only": {func(c *Config) { c.ClientTLS = secure }, "is not a loopback address"},
		"insecure":             {func(c *Config) { c.Insecure = true }, ""},
		"loopback":             {func(c *Config) { c.PeerAddr = "127.0.0.1:7081" }, ""},
		"half of TLS": {func(c *Config) {
			c.PeerTLS = secure
			c.PeerTLS.CA = ""
		}, "--peer-tls-ca is missing: "},
		"another node's": {func(c *Config) {
			c.PeerTLS = secure
			c.ID = 2
		}, "certificate is bound to another node: issued for node IDs [1], not for node 2"},
		"another's on clients": {func(c *Config) {
			c.PeerTLS = secure
			c.ClientTLS = newCertFiles(t, 3)
		}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			cfg := Config{
				DataDir:       t.TempDir(),
				ClientAddr:    "127.0.0.1:0",
				PeerAddr:      "0.0.0.0:7081",
				AdvertisePeer: "a:7081",
			}

			tc.change(&cfg)
			err := cfg.Validate()
			if (err == nil) != (tc.want == "") || err != nil && !strings.Contains(err.Error(), tc.want) {
				t.Errorf("Validate() = %v, want error %q", err, tc.want)
			}
		})
	}
}

func TestJoinWithTLSFallsBackToClientAddr(t *testing.T) {
	failed := status.Error(codes.Unavailable, "authentication handshake failed")
	for name, tc := range map[string]struct {
		secure      bool
		joined      error
		want, asked string
	}{
		"plaintext":        {false, nil, "authentication handshake failed", ""},
		"a client address": {true, nil, "", "here"},
		"neither":          {true, status.Error(codes.Unavailable, "nobody"), "as a client address (nobody)", "here"},
		"refused":          {true, status.Error(codes.FailedPrecondition, "removed"), "removed", "here"},
	} {
		t.Run(name, func(t *testing.T) {
			asked := ""
			j := joiner{usesTLS: tc.secure, log: slog.New(slog.DiscardHandler),
				probePeer: func(context.Context, string) (*raftv1.ProbeResponse, error) { return nil, failed },
				callJoinNode: func(
					_ context.Context, addr string, _ *multiraftv1.JoinNodeRequest,
				) (*multiraftv1.JoinNodeResponse, error) {
					asked = addr
					return &multiraftv1.JoinNodeResponse{}, tc.joined
				}}

			_, err := j.tryJoin(t.Context(), "here")
			if asked != tc.asked || (err == nil) != (tc.want == "") ||
				err != nil && !strings.Contains(err.Error(), tc.want) {
				t.Errorf("tryJoin() = %v with JoinNode sent to %q, want error %q and %q", err, asked, tc.want, tc.asked)
			}
			if final := j.fatalJoinError(err) != nil; err != nil && final != (name == "refused") {
				t.Errorf("join error %q is fatal = %v, want %v", err, final, !final)
			}
		})
	}
}

func TestDeniedJoinReportsMissingUser(t *testing.T) {
	ctx, cancel := context.WithCancelCause(t.Context())
	j := joiner{memberAddrs: []string{"member"}, log: slog.New(slog.DiscardHandler), onFailure: cancel,
		probePeer: func(context.Context, string) (*raftv1.ProbeResponse, error) {
			return &raftv1.ProbeResponse{
				State: raftv1.StoreState_STORE_STATE_FORMED, Version: uint32(raftcore.LatestSupportedVersion),
			}, nil
		},
		callJoinNode: func(
			context.Context, string, *multiraftv1.JoinNodeRequest,
		) (*multiraftv1.JoinNodeResponse, error) {
			return nil, status.Error(codes.PermissionDenied, "denied")
		}}
	j.self.Cluster = "c"

	if err := j.run(ctx); err == nil || !strings.Contains(context.Cause(ctx).Error(), "--password-file") {
		t.Errorf("run() = %v and reported %v, want a reason that names --password-file", err, context.Cause(ctx))
	}
}
