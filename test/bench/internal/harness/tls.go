package harness

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"

	"github.com/multiraftd/multiraftd/test/testkit/localcluster"
)

func (c *Cluster) certificateDir() string { return filepath.Join(c.dir, "certs") }

func (c *Cluster) certificateFiles(node int) (cert, key string) {
	prefix := filepath.Join(c.certificateDir(), fmt.Sprintf("node-%d", node))
	return prefix + ".crt", prefix + ".key"
}

// createCertificates issues a CA and a certificate per server, and makes Connect trust that CA.
func (c *Cluster) createCertificates(ctx context.Context, binDir string) error {
	commands := [][]string{{"cert", "ca", c.certificateDir()}}
	for id := 1; id <= len(c.Brokers); id++ {
		commands = append(commands, []string{"cert", "node", c.certificateDir(), fmt.Sprint(id), "127.0.0.1"})
	}

	for _, args := range commands {
		output, err := exec.CommandContext(ctx, filepath.Join(binDir, "mrctl"), args...).CombinedOutput()
		if err != nil {
			return fmt.Errorf("issuing a certificate: %w: %s", err, output)
		}
	}

	c.CAFile = filepath.Join(c.certificateDir(), "ca.crt")
	ca, err := os.ReadFile(c.CAFile)
	if err != nil {
		return err
	}

	c.TLSConfig = &tls.Config{RootCAs: x509.NewCertPool()}
	if !c.TLSConfig.RootCAs.AppendCertsFromPEM(ca) {
		return fmt.Errorf("%s contains no certificate", c.CAFile)
	}
	return nil
}

func (c *Cluster) addTLSFlags(nodes *localcluster.Config) {
	nodes.MrctlFlags = slices.Concat(nodes.MrctlFlags, []string{"--tls-ca", c.CAFile})
	// Make the nodes trust the test CA when they connect to each other's client addresses. The flag
	// --client-tls-ca would do that, but it would also require client certificates. SSL_CERT_FILE
	// replaces the system's CAs instead.
	nodes.Env = []string{"SSL_CERT_FILE=" + c.CAFile}

	for id := 1; id <= len(c.Brokers); id++ {
		cert, key := c.certificateFiles(id)
		nodes.NodeFlags[id] = append(nodes.NodeFlags[id], "--client-tls-cert", cert, "--client-tls-key", key,
			"--peer-tls-cert", cert, "--peer-tls-key", key, "--peer-tls-ca", c.CAFile)
	}
}

// writeKafkaKeyStore writes a PEM key store, and returns the broker settings for TLS and SCRAM. The
// brokers share one certificate, because they have the same IP address.
func (c *Cluster) writeKafkaKeyStore() (settings []string, err error) {
	certFile, keyFile := c.certificateFiles(1)
	cert, err := os.ReadFile(certFile)
	if err != nil {
		return nil, err
	}

	key, err := os.ReadFile(keyFile)
	if err != nil {
		return nil, err
	}

	keyStore := filepath.Join(c.certificateDir(), "keystore.pem")
	return []string{
		"ssl.keystore.type=PEM", "ssl.keystore.location=" + keyStore,
		"ssl.truststore.type=PEM", "ssl.truststore.location=" + c.CAFile,
		"sasl.enabled.mechanisms=SCRAM-SHA-256",
		"listener.name.sasl_ssl.scram-sha-256.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required;",
	}, os.WriteFile(keyStore, slices.Concat(key, cert), 0o600)
}
