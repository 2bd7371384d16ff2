package node

import (
	"context"

	"google.golang.org/grpc"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/transport"
	"github.com/multiraftd/multiraftd/transport/tlsfiles"
)

// listenerCerts holds the certificates of the client and peer listeners. A nil field means
// plaintext.
type listenerCerts struct{ client, peer *tlsfiles.Files }

// certCounters counts successful and failed reloads of certificate files.
type certCounters struct{ client, peer tlsfiles.Counters }

// Each calls f with each metric about certificate reloads. It implements counterSource.
func (c *certCounters) Each(f func(name, label, value, help string, v uint64)) {
	c.client.Each("client", f)
	c.peer.Each("peer", f)
}

// loadCerts loads the client and peer certificates, and returns a message for every problem.
func (c *Config) loadCerts(counters *certCounters) (all listenerCerts, faults []string) {
	var more []string
	all.client, faults = tlsfiles.Load(tlsfiles.Config{
		Paths:    c.ClientTLS,
		Name:     "client-tls",
		Optional: c.TLSOptional,
		Lenient:  c.isClientCertOptional,
		Dial:     c.Dial,
		Logger:   c.Logger,
		Counters: &counters.client,
	})

	all.peer, more = tlsfiles.Load(tlsfiles.Config{
		Paths:    c.PeerTLS,
		Name:     "peer-tls",
		Mutual:   true,
		Optional: c.TLSOptional,
		Dial:     c.Dial,
		Logger:   c.Logger,
		Counters: &counters.peer,
	})
	return all, append(faults, more...)
}

func (c *Config) validateTLS(reportProblem func(string, ...any)) {
	all, faults := c.loadCerts(new(certCounters))
	if c.ID > 0 && all.peer != nil {
		if err := all.peer.Own(uint64(c.ID)); err != nil {
			faults = append(faults, err.Error())
		}
	}

	for _, f := range faults {
		reportProblem("%s", f)
	}

	if c.TLSOptional && !c.ClientTLS.Set() && !c.PeerTLS.Set() {
		reportProblem("--tls-optional requires TLS: also set --client-tls-* or --peer-tls-*")
	}
}

func (h *sharedNodeState) probePeer(ctx context.Context, addr string) (*raftv1.ProbeResponse, error) {
	return transport.Probe(ctx, addr, h.certs.peer, grpc.WithContextDialer(h.cfg.Dial))
}
