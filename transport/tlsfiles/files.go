package tlsfiles

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"log/slog"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

const (
	fileBytesMax             = 1 << 20
	handshakeWarningInterval = time.Second // minimum time between warnings about failed handshakes
	reloadRetryInterval      = time.Second // minimum time between attempts to reload invalid files
	alpnHTTP2                = "h2"        // gRPC requires HTTP/2
)

// Paths holds the paths of PEM files. The zero value disables TLS.
type Paths struct {
	// Cert is the file with the certificate to present, followed by any intermediate certificates.
	// Key is the file with its private key.
	Cert, Key string
	// CA is the file with the CA certificates that verify the other side. If it is empty, clients
	// need no certificate, and servers are verified against the system's CAs.
	CA string
}

// Set reports whether any path is set.
func (p Paths) Set() bool { return p != Paths{} }

// Config specifies the certificate files and how they are used.
type Config struct {
	Paths
	// Name is the flag prefix used in error messages, such as "peer-tls" for --peer-tls-cert.
	Name string
	// Mutual is true for TLS between nodes, where each side verifies the other's certificate. It
	// makes the CA file mandatory. It also rejects a certificate that allows only client
	// authentication, because a node is a TLS server too.
	Mutual bool
	// ServerOnly is true if the node never presents the certificate as a client. The CA file then
	// only verifies clients: the certificate may come from another CA, and need not allow client
	// authentication.
	ServerOnly bool
	// Optional also allows plaintext connections in both directions, for use during a migration to
	// TLS.
	Optional bool
	// Lenient reports whether clients may connect without a certificate even though CA is set, for
	// example because they can log in with a password. It is called for each handshake. A
	// certificate that a client does present is still verified. If Lenient is nil, a client
	// certificate is required.
	Lenient func() bool
	// Logger logs reloads and failed handshakes; nil disables logging.
	Logger *slog.Logger
	// Counters receives the reload counts. It may be nil.
	Counters *Counters
	// Dial reconnects to a server that turns out not to use TLS, if Optional is set. It defaults to
	// TCP.
	Dial func(ctx context.Context, addr string) (net.Conn, error)
}

// Counters holds monotonic counts of the successful and failed reloads of changed files.
type Counters struct{ Reloads, ReloadFailures atomic.Uint64 }

// Each calls f for every counter. address is the label value that identifies the node's listener.
func (c *Counters) Each(address string, f func(name, label, value, help string, v uint64)) {
	f("tls_reloads_total", "address", address, "Successful reloads of changed TLS certificate files.", c.Reloads.Load())
	f("tls_reload_failures_total", "address", address,
		"Failed reloads of changed TLS certificate files. The previous certificates stay in use.",
		c.ReloadFailures.Load())
}

// Files holds the loaded certificates and reloads them when their files change. It is safe for
// concurrent use.
type Files struct {
	cfg Config // cfg.Paths is guarded by mu, and the other fields never change

	mu               sync.Mutex // guards the fields below
	lastFileMetadata [3]fileMetadata
	activeCerts      *loadedCerts
	localNodeID      uint64 // node ID that reloaded certificates must be valid for; 0 means any
	// loadErr is the error of the last reload, or empty if it succeeded. A failed reload is retried
	// even if the files look unchanged: their permissions may have been fixed, or a certificate's
	// validity period may have begun.
	loadErr         string
	lastLoadAttempt time.Time

	lastHandshakeWarning   string // last handshake warning, kept to suppress repeats
	lastHandshakeWarningAt time.Time
}

// fileMetadata is used to detect that a file has changed. It covers the size, the modification time
// and the inode, because two certificate files often have the same size and timestamp. FileInfo is
// nil if the file is missing or not configured.
type fileMetadata struct{ os.FileInfo }

func (s fileMetadata) same(o fileMetadata) bool {
	if s.FileInfo == nil || o.FileInfo == nil {
		return s.FileInfo == o.FileInfo
	}
	return os.SameFile(s.FileInfo, o.FileInfo) && s.Size() == o.Size() && s.ModTime().Equal(o.ModTime())
}

// Load reads the certificate files named in cfg. If they are invalid, it returns nil and one
// message per problem. Each message starts with the command-line flag that it is about. If no path
// is set, Load returns a nil Files, which means plaintext.
func Load(cfg Config) (*Files, []string) {
	if !cfg.Set() {
		return nil, nil
	}
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	if cfg.Counters == nil {
		cfg.Counters = new(Counters)
	}

	f := &Files{cfg: cfg, lastFileMetadata: cfg.statFiles()}
	var errs []string
	f.activeCerts, errs = cfg.loadCerts()
	if len(errs) > 0 {
		return nil, errs
	}
	return f, nil
}

// Server returns the TLS configuration for one server handshake.
func (f *Files) Server() *tls.Config {
	cfg := f.currentCerts().server
	if f.cfg.Lenient == nil || cfg.ClientAuth == tls.NoClientCert || !f.cfg.Lenient() {
		return cfg
	}
	cfg = cfg.Clone()
	cfg.ClientAuth = tls.VerifyClientCertIfGiven
	return cfg
}

// Expires returns the expiry time of the current certificate in Unix seconds, or 0 if f is nil.
func (f *Files) Expires() int64 {
	if f == nil {
		return 0
	}
	return f.currentCerts().keyPair.Leaf.NotAfter.Unix()
}

// currentCerts returns the certificates in use, after reloading them if the files have changed.
func (f *Files) currentCerts() *loadedCerts {
	f.mu.Lock()
	defer f.mu.Unlock()

	// Stat the files before reading them. If a file changes during the read, the next call then
	// detects the change.
	seen := f.cfg.statFiles()
	changed := !slices.EqualFunc(seen[:], f.lastFileMetadata[:], fileMetadata.same)
	now := time.Now()
	if !changed && (f.loadErr == "" || now.Sub(f.lastLoadAttempt) < reloadRetryInterval) {
		return f.activeCerts
	}

	f.lastFileMetadata = seen
	f.lastLoadAttempt = now
	next, errs := f.cfg.loadCertsOfNode(f.localNodeID)

	before := f.loadErr
	f.loadErr = strings.Join(errs, "; ")
	if f.loadErr != "" {
		if changed || f.loadErr != before {
			f.cfg.Counters.ReloadFailures.Add(1)
			f.cfg.Logger.Warn("cannot reload changed TLS certificate files; the previous certificates stay in use",
				"why", errs)
		}
		return f.activeCerts
	}

	f.activate(next)
	return f.activeCerts
}

// activate makes new handshakes use next. The caller must hold f.mu.
func (f *Files) activate(next *loadedCerts) {
	f.activeCerts = next
	f.loadErr = ""
	f.cfg.Counters.Reloads.Add(1)
	f.cfg.Logger.Info("reloaded TLS certificate files",
		"cert", f.cfg.Cert, "serial", next.keyPair.Leaf.SerialNumber.Text(16), "until", next.keyPair.Leaf.NotAfter)
}

// PrepareReload reads and validates the files in paths, which may differ from the current paths. It
// returns one message per problem, or else a function that switches f to these files. A caller can
// therefore switch several Files together, or none of them.
func (f *Files) PrepareReload(paths Paths) (commit func(), problems []string) {
	f.mu.Lock()
	cfg := f.cfg
	nodeID := f.localNodeID
	f.mu.Unlock()

	cfg.Paths = paths
	seen := cfg.statFiles()
	next, problems := cfg.loadCertsOfNode(nodeID)
	if len(problems) > 0 {
		return nil, problems
	}

	return func() {
		f.mu.Lock()
		defer f.mu.Unlock()

		isUnchanged := paths == f.cfg.Paths && f.loadErr == "" &&
			slices.EqualFunc(seen[:], f.lastFileMetadata[:], fileMetadata.same)
		if isUnchanged {
			f.activeCerts = next // the contents can change without a new size or modification time
			return
		}

		f.cfg.Paths = paths
		f.lastFileMetadata = seen
		f.activate(next)
	}, nil
}

func (c *Config) statFiles() (all [3]fileMetadata) {
	for i, name := range []string{c.Cert, c.Key, c.CA} {
		if name == "" {
			continue
		}
		// A stat error is ignored here, because reading the file reports it later.
		if info, err := os.Stat(name); err == nil {
			all[i] = fileMetadata{info}
		}
	}
	return all
}

// Complain logs a warning about a failed TLS handshake with remoteAddr. To avoid flooding the log,
// it uses debug level if the previous warning was identical or was logged less than a second ago.
func (f *Files) Complain(remoteAddr string, err error) {
	text := remoteAddr + err.Error()
	log := f.cfg.Logger.Debug
	now := time.Now()
	f.mu.Lock()

	if text != f.lastHandshakeWarning && now.Sub(f.lastHandshakeWarningAt) >= handshakeWarningInterval {
		f.lastHandshakeWarning = text
		f.lastHandshakeWarningAt = now
		log = f.cfg.Logger.Warn
	}
	f.mu.Unlock()
	log("TLS handshake failed", "settings", "--"+f.cfg.Name+"-*", "with", remoteAddr, "err", err)
}

// ForClient returns the TLS configuration for a client that is not a node. It returns nil, which
// means plaintext, if no path and no server name is set. Problems are returned as one message each.
//
// The client trusts p.CA, or the system's CAs if that is empty. It presents a certificate if p.Cert
// and p.Key are set. If serverName is set, the server's certificate is verified against it instead
// of the dialed host.
func ForClient(p Paths, serverName string) (*tls.Config, []string) {
	if !p.Set() && serverName == "" {
		return nil, nil
	}

	c := Config{Paths: p}
	f := &configProblems{flagPrefix: "tls"}
	cfg := &tls.Config{MinVersion: tls.VersionTLS13, ServerName: serverName}
	if p.CA != "" {
		cfg.RootCAs = c.readRootCAs(f)
	}

	switch {
	case p.Cert == "" && p.Key == "":
	case p.Cert == "":
		f.addMissingFlag("cert", "a private key was given without its certificate")
	case p.Key == "":
		f.addMissingFlag("key", "a certificate was given without its private key")
	default:
		m := new(loadedCerts)
		if chain := c.readKeyPair(m, f); len(f.messages) == 0 {
			if c.checkValidityPeriod(chain[0], f) && !allowsUsage(chain[0], x509.ExtKeyUsageClientAuth) {
				f.add("cert", p.Cert, "the certificate is not valid for client authentication; "+
					"its extended key usage must include clientAuth")
			}
		}

		cfg.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
			return &m.keyPair, nil
		}
	}

	if len(f.messages) > 0 {
		return nil, f.messages
	}
	return cfg, nil
}
