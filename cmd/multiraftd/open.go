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

	"github.com/multiraftd/multiraftd/transport/tlsfiles/issue"
)

// hostName is what may stand in the lines that open prints, and in the name of a file.
var hostName = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._:-]*$`)

func openCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "open HOST [OTHER...]",
		Short: "Let other machines connect to this node over TLS and join its cluster",
		Long: "Make this machine's node reachable from other machines. A node installed from the .deb or .rpm\n" +
			"package accepts only local connections until you run this command.\n\n" +
			"HOST is the name or IP address that other machines use to reach this machine. Each OTHER is the\n" +
			"host name of a machine to add to the cluster. For each of those machines, the command writes a\n" +
			"join file, which holds the cluster's address and a TLS certificate. It then prints the\n" +
			"multiraftd join command to run for that machine.\n\n" +
			"The command creates a CA and a node certificate, updates the configuration file and restarts the\n" +
			"node. To use your own CA, first put tls/ca.crt, tls/node.crt and tls/node.key in the directory\n" +
			"of the configuration file.",
		Args: cobra.MinimumNArgs(1),
		Example: `  # On machine-1.example, prepare a cluster of three machines.
  multiraftd open machine-1.example machine-2.example machine-3.example

  # Later, add a fourth machine.
  multiraftd open machine-1.example machine-4.example`,
	}
	file := bindMachine(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		for _, host := range args {
			if !hostName.MatchString(host) {
				return usageFault("%q is not a valid host: want a host name or IP address, without a port", host)
			}
		}
		m, err := newMachine(*file, cmd.OutOrStdout())
		if err != nil {
			return err
		}
		return m.open(cmd.Context(), args[0], args[1:])
	}
	return cmd
}

func (m *machine) open(ctx context.Context, host string, others []string) error {
	address, err := m.under(host, "peer-addr")
	if err != nil {
		return err
	}
	if m.isOpen() && m.settings.String("advertise-peer") != address {
		return usageFault("this node already advertises the peer address %s: multiraftd open cannot change that address to %s", m.settings.String("advertise-peer"), address)
	}
	ca, err := m.authority()
	if err != nil {
		return err
	}
	if !m.isOpen() {
		if err := m.certify(ca, host); err != nil {
			return err
		}
		if err := m.publish(host, func(*fileText) error { return nil }); err != nil {
			return err
		}
		if err := m.restart(ctx); err != nil {
			return err
		}
	}
	for _, other := range others {
		if err := m.invite(ca, other, address); err != nil {
			return err
		}
	}
	return m.explain(host, others)
}

// authority returns this machine's CA, which it makes if there is none; nil where somebody else's signs certificates.
func (m *machine) authority() (*issue.Authority, error) {
	cert, key := m.at("ca", "ca.crt"), m.at("ca", "ca.key")
	if exists(key) {
		return issue.OpenAuthority(cert, key)
	}
	if exists(m.at("tls", "ca.crt")) {
		return nil, nil
	}
	ca, pair, err := issue.NewAuthority(days(authorityDays))
	if err != nil {
		return nil, err
	}
	if err := errors.Join(os.MkdirAll(m.at("ca"), 0o700), os.MkdirAll(m.at("tls"), folderMode)); err != nil {
		return nil, err
	}
	return ca, errors.Join(pair.Write(cert, key), os.WriteFile(m.at("tls", "ca.crt"), pair.Cert, 0o644))
}

// certify gives the node a certificate for its name, unless it has one.
func (m *machine) certify(ca *issue.Authority, host string) error {
	cert, key := m.at("tls", "node.crt"), m.at("tls", "node.key")
	if ca == nil || exists(cert) {
		return m.covers(host)
	}
	id, err := strconv.ParseUint(m.settings.String("node-id"), 10, 32)
	if err != nil {
		return usageFault("cannot create the node certificate: node-id in %s must be a number", m.file)
	}
	pair, err := ca.Node(id, names(host), days(certificateDays))
	if err != nil {
		return err
	}
	return errors.Join(pair.Write(cert, key), ownAs(m.state(), key))
}

// names are those under which a node is reached: by others, and from its own machine.
func names(host string) []string { return []string{host, "localhost", "127.0.0.1", "::1"} }

// invitation is what a machine needs to join. Without a certificate, it has one of its own.
type invitation struct {
	Host string `json:"host"`
	Join string `json:"join"`
	CA   []byte `json:"ca,omitempty"`
	Cert []byte `json:"cert,omitempty"`
	Key  []byte `json:"key,omitempty"`
}

// invite writes the invitation of a machine, for root alone.
func (m *machine) invite(ca *issue.Authority, other, address string) error {
	to := invitation{Host: other, Join: address}
	if ca != nil {
		pair, err := ca.Node(0, names(other), days(certificateDays)) // the cluster gives the id
		if err != nil {
			return err
		}
		to.Cert, to.Key = pair.Cert, pair.Key
		if to.CA, err = os.ReadFile(m.at("ca", "ca.crt")); err != nil {
			return err
		}
	}
	text, err := json.Marshal(to)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(m.at("join"), 0o700); err != nil {
		return err
	}
	return os.WriteFile(m.at("join", other), append(text, '\n'), secretMode)
}

// explain says what to type next.
func (m *machine) explain(host string, others []string) error {
	if len(others) == 0 {
		_, err := fmt.Fprintf(m.out, "The node on %s is configured to accept connections from other machines. To add the machine NAME to the cluster, run: multiraftd open %s NAME\n", host, host)
		return err
	}
	fmt.Fprintf(m.out, "The node on %s is configured to accept connections from other machines. Install the multiraftd package on each machine that will join. Then run these commands on this machine:\n\n", host)
	for _, other := range others {
		fmt.Fprintf(m.out, "    %s\n", m.joinLine(other))
	}
	_, err := fmt.Fprint(m.out, "\nAfter the new nodes have joined, raise the replication factor of each existing topic:\n\n    mrctl topic alter NAME --replicas 3\n")
	return err
}

// joinLine has a machine join by ssh. What is secret passes through the connection, and stands on no command line.
func (m *machine) joinLine(other string) string {
	file := m.at("join", other)
	if os.Getenv("SUDO_USER") != "" {
		return fmt.Sprintf("sudo cat %s | ssh %s sudo multiraftd join", file, other)
	}
	return fmt.Sprintf("ssh %s multiraftd join < %s", other, file)
}
