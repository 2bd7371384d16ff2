package cliutil

import (
	"os"
	"path/filepath"
	"strings"
)

const (
	tlsEnvPrefix = "MULTIRAFT_TLS_"
	// nodeTLSDir is where "multiraftd open" and "multiraftd join" store the certificates of a node
	// that was installed from a package.
	nodeTLSDir = "/etc/multiraftd/tls"
)

// LocalNodeTLSFile returns the path of a TLS file, such as "ca.crt", of the node installed on this
// machine. mrctl and mrbench use these paths as the defaults of their TLS flags, so that root can
// run them without those flags. The result is "" if the caller cannot read the node's private key,
// or if any MULTIRAFT_TLS_ environment variable is set.
func LocalNodeTLSFile(name string) string { return defaultTLSFilePath(nodeTLSDir, name, os.Environ()) }

func defaultTLSFilePath(dir, name string, environment []string) string {
	for _, variable := range environment {
		if strings.HasPrefix(variable, tlsEnvPrefix) {
			return ""
		}
	}

	key, err := os.Open(filepath.Join(dir, "node.key"))
	if err != nil {
		return "" // no node is installed, or its key is not readable
	}

	_ = key.Close() // a close error does not matter for a read-only file
	return filepath.Join(dir, name)
}
