package tlsfiles

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/peer"
)

// ErrOtherNode means that a certificate is not valid for the node ID that its holder claims.
var ErrOtherNode = errors.New("certificate is bound to another node")

const nodeURIScheme, nodeURIHost = "multiraftd", "node"

// NodeURI returns the URI subject alternative name that binds a certificate to a node ID.
func NodeURI(node uint64) *url.URL {
	return &url.URL{Scheme: nodeURIScheme, Host: nodeURIHost, Path: "/" + strconv.FormatUint(node, 10)}
}

// NodeIDs returns the node IDs that a certificate is bound to. A certificate with none is valid for
// every node.
func NodeIDs(c *x509.Certificate) (ids []uint64, err error) {
	for _, u := range c.URIs {
		if u.Scheme != nodeURIScheme {
			// Skip other URIs. url.Parse lowercases the scheme, so the comparison ignores case.
			continue
		}

		id, err := strconv.ParseUint(strings.TrimPrefix(u.Path, "/"), 10, 64)
		if err != nil || id == 0 || *u != *NodeURI(id) {
			return nil, fmt.Errorf("%w: the certificate's node URI %q is not of the form %s://%s/ID",
				ErrOtherNode, u, nodeURIScheme, nodeURIHost)
		}
		ids = append(ids, id)
	}
	return ids, nil
}

// CheckNode returns an error unless the certificate c may be used by the node with the given ID. A
// nil certificate, as on a plaintext connection, is accepted.
func CheckNode(c *x509.Certificate, node uint64) error {
	if c == nil {
		return nil
	}
	ids, err := NodeIDs(c)
	if err == nil && len(ids) > 0 && !slices.Contains(ids, node) {
		err = fmt.Errorf("%w: issued for node IDs %v, not for node %d", ErrOtherNode, ids, node)
	}
	return err
}

// CertOf returns the certificate of the gRPC peer in ctx, or nil if the peer presented none.
func CertOf(ctx context.Context) *x509.Certificate {
	p, ok := peer.FromContext(ctx)
	if !ok {
		return nil
	}

	info, ok := p.AuthInfo.(credentials.TLSInfo)
	if !ok || len(info.State.PeerCertificates) == 0 {
		return nil
	}
	return info.State.PeerCertificates[0]
}

// Own records the ID of the local node. It returns an error unless the current certificate is valid
// for that ID, and later reloads reject certificates that are not. If f is nil, Own returns nil.
func (f *Files) Own(node uint64) error {
	if f == nil {
		return nil
	}
	f.mu.Lock()
	f.localNodeID = node
	cfg := f.cfg
	f.mu.Unlock()
	return cfg.checkNodeID(f.currentCerts(), node)
}

// Optional reports whether plaintext connections are allowed in addition to TLS. It returns false
// if f is nil.
func (f *Files) Optional() bool { return f != nil && f.cfg.Optional }

// Proves reports whether the current certificate names this node ID, so that other nodes can
// authenticate the node. It returns false if f is nil or no CA is configured.
func (f *Files) Proves(node uint64) bool {
	if f == nil {
		return false
	}

	certs := f.currentCerts()
	ids, err := NodeIDs(certs.keyPair.Leaf)
	return certs.server.ClientCAs != nil && err == nil && slices.Contains(ids, node)
}

// loadCertsOfNode is like loadCerts, but also rejects a certificate that is bound to another node.
// If node is 0, it accepts the certificate of any node.
func (c *Config) loadCertsOfNode(node uint64) (*loadedCerts, []string) {
	certs, problems := c.loadCerts()
	if len(problems) > 0 || node == 0 {
		return certs, problems
	}
	if err := c.checkNodeID(certs, node); err != nil {
		return nil, []string{err.Error()}
	}
	return certs, nil
}

func (c *Config) checkNodeID(m *loadedCerts, node uint64) error {
	if err := CheckNode(m.keyPair.Leaf, node); err != nil {
		return fmt.Errorf("--%s-cert %s: %w; to issue one for this node, run: mrctl cert node DIR %d HOST",
			c.Name, c.Cert, err, node)
	}
	return nil
}
