package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"regexp"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/multiraftd/multiraftd/internal/usertext"
	"github.com/multiraftd/multiraftd/transport/tlsfiles/issue"
)

// hostNamePattern matches host names that are safe to use in printed shell commands and as file
// names.
var hostNamePattern = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._:-]*$`)

func checkHostNames(hosts []string) error {
	for _, host := range hosts {
		if !hostNamePattern.MatchString(host) {
			return usageErrorf("%q is not a valid host: want a host name or IP address, without a port", host)
		}
	}
	return nil
}

func remoteAccessCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "open HOST [OTHER...]",
		Short: "Let other machines connect to this node over TLS and join its cluster",
		Long: "Make this machine's node reachable from other machines. A node installed from the .deb or .rpm\n" +
			"package accepts only local connections until you run this command.\n\n" +
			"HOST is the name or IP address that other machines use to reach this machine. Each OTHER is the\n" +
			"host name of a machine to add to the cluster. For each of those machines, the command writes a\n" +
			"join file, which holds the cluster's address and a TLS certificate for 3 days. It then prints\n" +
			"the commands that join that machine and replace the certificate with the node's own.\n\n" +
			"The command creates a CA and a node certificate, updates the configuration file and restarts the\n" +
			"node. To use your own CA, first put tls/ca.crt, tls/node.crt and tls/node.key in the directory\n" +
			"of the configuration file.",
		Args: cobra.MinimumNArgs(1),
		Example: `  # On machine-1.example, prepare a cluster of three machines.
  multiraftd open machine-1.example machine-2.example machine-3.example

  # Later, add a fourth machine.
  multiraftd open machine-1.example machine-4.example`,
	}

	file := bindConfigFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := checkHostNames(args); err != nil {
			return err
		}

		m, err := loadInstalledNode(*file, cmd.OutOrStdout())
		if err != nil {
			return err
		}
		return m.allowRemoteHostsToJoin(cmd.Context(), args[0], args[1:])
	}
	return cmd
}

func (m *installedNode) allowRemoteHostsToJoin(ctx context.Context, host string, newHosts []string) error {
	address, err := m.addrWithConfiguredPort(host, "peer-addr")
	if err != nil {
		return err
	}

	if m.acceptsRemotePeers() && m.settings.Text("advertise-peer") != address {
		return m.otherAddressError(address)
	}

	ca, err := m.loadOrCreateCA()
	if err != nil {
		return err
	}

	if !m.acceptsRemotePeers() {
		if err := m.ensureNodeCert(ca, host); err != nil {
			return err
		}
		if err := m.enableRemoteAccess(host, func(*configFileLines) error { return nil }); err != nil {
			return err
		}
		if err := m.restart(ctx); err != nil {
			return err
		}
	}

	for _, newHost := range newHosts {
		if err := m.writeJoinFile(ca, newHost, address); err != nil {
			return err
		}
	}

	if err := m.checkRunningAt(ctx, address); err != nil {
		return err
	}
	if ca == nil && len(newHosts) > 0 {
		fmt.Fprintf(m.out, "Warning: the join files have no certificates, because %s does not exist. Either put it "+
			"back and run this command again, or put ca.crt, node.crt and node.key in %s on each new machine.\n\n",
			m.pathInConfigDir("ca", "ca.key"), m.pathInConfigDir("tls"))
	}
	return m.printNextSteps(host, newHosts, ca != nil)
}

// otherAddressError advises a new certificate only if this machine can issue one.
func (m *installedNode) otherAddressError(wanted string) error {
	text := fmt.Sprintf("this node already advertises the peer address %s, so pass that host first",
		m.settings.Text("advertise-peer"))
	if pathExists(m.pathInConfigDir("ca", "ca.key")) && m.settings.Text("join") == "" {
		text += fmt.Sprintf(". To change the address to %s, remove advertise-peer from %s, delete node.crt and "+
			"node.key in %s, and run this command again", wanted, m.configFile, m.pathInConfigDir("tls"))
	}
	return usageErrorf("%s", text)
}

// checkRunningAt fails if systemd manages the node but does not run it. An unreachable address is only a
// warning, because a machine behind NAT may be unable to reach its own.
func (m *installedNode) checkRunningAt(ctx context.Context, address string) error {
	if !m.managedBySystemd() {
		return nil
	}
	if err := m.runSystemctl(ctx, "is-active"); err != nil {
		return fmt.Errorf("the node is not running, so no machine can join it: %w", err)
	}

	if err := checkTCPReachable(ctx, address); err != nil {
		fmt.Fprintf(m.out, "Warning: %v. Check the first host name.\n\n", err)
	}
	return nil
}

// loadOrCreateCA returns this machine's CA, creating it if needed. It returns nil if the node uses
// certificates from an external CA.
func (m *installedNode) loadOrCreateCA() (*issue.Authority, error) {
	cert := m.pathInConfigDir("ca", "ca.crt")
	key := m.pathInConfigDir("ca", "ca.key")
	if pathExists(key) {
		return issue.OpenAuthority(cert, key)
	}
	if pathExists(m.pathInConfigDir("tls", "ca.crt")) {
		return nil, nil
	}

	ca, pair, err := issue.NewAuthority(daysFromNow(caValidityDays))
	if err != nil {
		return nil, err
	}
	if err := os.MkdirAll(m.pathInConfigDir("ca"), 0o700); err != nil {
		return nil, err
	}
	return ca, errors.Join(pair.Write(cert, key), m.installCACert(pair.Cert))
}

// ensureNodeCert issues a node certificate for host. If the node already has a certificate, or uses
// an external CA, ensureNodeCert only checks that the existing certificate matches host.
func (m *installedNode) ensureNodeCert(ca *issue.Authority, host string) error {
	if ca == nil || pathExists(m.pathInConfigDir("tls", "node.crt")) {
		return m.verifyCertMatchesHost(host)
	}

	id, err := strconv.ParseUint(m.settings.Text("node-id"), 10, 32)
	if err != nil {
		return usageErrorf("cannot create the node certificate: node-id in %s must be a number", m.configFile)
	}

	pair, err := ca.Node(id, certHostNames(host), daysFromNow(certValidityDays))
	if err != nil {
		return err
	}
	return m.installNodeCert(pair)
}

// certHostNames returns the names in a node certificate: the public host name and the loopback
// names.
func certHostNames(host string) []string { return []string{host, "localhost", "127.0.0.1", "::1"} }

// joinFile holds everything that a machine needs to join the cluster. If the three PEM fields are
// empty, the machine must provide its own certificate.
type joinFile struct {
	Host        string `json:"host"`
	ClusterAddr string `json:"join"`
	CACertPEM   []byte `json:"ca,omitempty"`
	NodeCertPEM []byte `json:"cert,omitempty"`
	NodeKeyPEM  []byte `json:"key,omitempty"`
}

// addCert issues a certificate for join.Host, and adds it to join with its key and the CA's certificate.
func (m *installedNode) addCert(join *joinFile, ca *issue.Authority, nodeID uint64, validityDays int) error {
	pair, err := ca.Node(nodeID, certHostNames(join.Host), daysFromNow(validityDays))
	if err != nil {
		return err
	}

	join.NodeCertPEM, join.NodeKeyPEM = pair.Cert, pair.Key
	join.CACertPEM, err = usertext.ReadFile(m.pathInConfigDir("ca", "ca.crt"))
	return err
}

// writeJoinFile writes the file that the machine newHost needs to join the cluster. Only root can
// read the file.
func (m *installedNode) writeJoinFile(ca *issue.Authority, newHost, clusterAddr string) error {
	join := joinFile{Host: newHost, ClusterAddr: clusterAddr}
	if ca != nil {
		// Node ID 0 gives a certificate that is not bound to a node ID. The new node gets its ID
		// from the cluster only when it joins.
		if err := m.addCert(&join, ca, 0, joinCertValidityDays); err != nil {
			return err
		}
	}

	text, err := json.Marshal(join)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(m.pathInConfigDir("join"), 0o700); err != nil {
		return err
	}
	return os.WriteFile(m.pathInConfigDir("join", newHost), append(text, '\n'), secretFileMode)
}

// printNextSteps prints the commands that the operator should run next.
func (m *installedNode) printNextSteps(host string, newHosts []string, hasCA bool) error {
	if len(newHosts) == 0 {
		_, err := fmt.Fprintf(m.out, "The node on %s is configured to accept connections from other machines. "+
			"To add the machine NAME to the cluster, run: %s\n", host,
			usertext.Command("multiraftd open %s NAME", host))
		return err
	}

	fmt.Fprintf(m.out, "The node on %s is configured to accept connections from other machines. Install the "+
		"multiraftd package on each machine that will join. Then run these commands on this machine:\n\n", host)
	for _, newHost := range newHosts {
		fmt.Fprintf(m.out, "    %s\n", m.joinCommandLine(newHost, hasCA))
	}

	if hasCA {
		fmt.Fprintf(m.out, "\nRun each line in full: a join file's certificate expires in %d days, and multiraftd "+
			"certify replaces it. Afterwards, move %s off the cluster's machines, because its key can sign a "+
			"certificate for any node or user.\n", joinCertValidityDays, m.pathInConfigDir("ca"))
	}

	_, err := fmt.Fprint(m.out, "\nWith three nodes, the existing topics gain replicas. To see whether any stays "+
		"behind:\n\n    mrctl cluster health\n")
	return err
}

// joinCommandLine returns a shell command that runs "multiraftd join" on newHost over ssh and, if this
// machine has the CA, then installs the node's own certificate. The private keys travel on stdin, so they
// never appear on a command line.
func (m *installedNode) joinCommandLine(newHost string, hasCA bool) string {
	file := m.pathInConfigDir("join", newHost)
	remoteJoin := usertext.Command("ssh %s multiraftd join", newHost)
	line := remoteJoin + " < " + usertext.Word(file)
	certify := usertext.Command("multiraftd certify %s", newHost)

	if os.Getenv("SUDO_USER") != "" {
		remoteJoin = usertext.Command("ssh %s sudo multiraftd join", newHost)
		line = usertext.Command("sudo cat %s", file) + " | " + remoteJoin
		certify = "sudo " + certify
	}

	if !hasCA {
		return line
	}
	return line + " && " + certify + " | " + remoteJoin
}
