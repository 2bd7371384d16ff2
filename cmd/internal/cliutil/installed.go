package cliutil

import (
	"os"
	"path/filepath"
	"strings"
)

const (
	tlsEnv = "MULTIRAFT_TLS_"
	// nodesFiles is where multiraftd open and join put the certificates of the node that a package has installed.
	nodesFiles = "/etc/multiraftd/tls"
)

// NodesFile is the path of one of the files with which the node of this machine shows who it is, for who may read its key: so tools
// reach its cluster without a word, as root. It is empty where the environment has something to say about TLS.
func NodesFile(name string) string { return nodesFile(nodesFiles, name, os.Environ()) }

func nodesFile(dir, name string, environment []string) string {
	for _, variable := range environment {
		if strings.HasPrefix(variable, tlsEnv) {
			return ""
		}
	}
	key, err := os.Open(filepath.Join(dir, "node.key"))
	if err != nil {
		return "" // no such node, or somebody else's
	}
	_ = key.Close() // nothing was written
	return filepath.Join(dir, name)
}
