package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/multiraftd/multiraftd/transport/tlsfiles/issue"
)

const (
	invitationBytesMax = 1 << 20
	reachTimeout       = 5 * time.Second
)

func joinCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "join < FILE",
		Short: "Add the node installed on this machine to an existing cluster",
		Long: "Add this machine's node, installed from the .deb or .rpm package, to an existing cluster.\n" +
			"The command reads a join file from standard input. A join file holds the cluster's address and\n" +
			"the new node's TLS certificate and private key. To create the file, run multiraftd open on the\n" +
			"machine where the cluster was created.\n\n" +
			"If this node already has data, the command adds the suffix \"-before-join\" to the name of its\n" +
			"data directory. Nothing is deleted.",
		Args: cobra.NoArgs,
		Example: `  # On machine-2.example, with the join file copied from machine-1.example:
  multiraftd join < machine-2.example`,
	}
	file := bindMachine(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		m, err := newMachine(*file, cmd.OutOrStdout())
		if err != nil {
			return err
		}
		to, err := readInvitation(cmd.InOrStdin())
		if err != nil {
			return err
		}
		return m.join(cmd.Context(), to)
	}
	return cmd
}

func readInvitation(r io.Reader) (to invitation, err error) {
	decoder := json.NewDecoder(io.LimitReader(r, invitationBytesMax))
	decoder.DisallowUnknownFields()
	if err := decoder.Decode(&to); err != nil || to.Host == "" || to.Join == "" {
		return to, usageFault("standard input is not a join file created by multiraftd open. To get a join file, run multiraftd open on the machine where the cluster was created")
	}
	return to, nil
}

func (m *machine) join(ctx context.Context, to invitation) error {
	if m.isOpen() {
		return usageFault("cannot join a cluster: this node already advertises the peer address %s to other machines. multiraftd join works only on a node that is not yet configured for remote connections", m.settings.String("advertise-peer"))
	}
	if err := reach(ctx, to.Join); err != nil {
		return err
	}
	if err := m.accept(to); err != nil {
		return err
	}
	if err := m.stop(ctx); err != nil {
		return err
	}
	if err := m.setAside(); err != nil {
		return err
	}
	err := m.publish(to.Host, func(text *fileText) error {
		text.unset("node-id")
		return text.set("join", to.Join)
	})
	if err != nil {
		return err
	}
	return m.restart(ctx)
}

// reach fails while nothing has changed yet, if the cluster can't be reached from here.
func reach(ctx context.Context, address string) error {
	dialer := net.Dialer{Timeout: reachTimeout}
	conn, err := dialer.DialContext(ctx, "tcp", address)
	if err != nil {
		return fmt.Errorf("cannot reach the cluster from this machine: %w", err)
	}
	return conn.Close()
}

// accept puts the certificate in its place, unless there is one.
func (m *machine) accept(to invitation) error {
	cert, key := m.at("tls", "node.crt"), m.at("tls", "node.key")
	if to.Cert == nil || exists(cert) {
		return m.covers(to.Host)
	}
	if err := os.MkdirAll(m.at("tls"), folderMode); err != nil {
		return err
	}
	return errors.Join(os.WriteFile(m.at("tls", "ca.crt"), to.CA, 0o644), issue.Pair{Cert: to.Cert, Key: to.Key}.Write(cert, key), ownAs(m.state(), key))
}

// setAside makes room for the cluster's data.
func (m *machine) setAside() error {
	data := m.settings.String("data-dir")
	if !exists(data) {
		return nil
	}
	aside := data + "-before-join"
	if exists(aside) {
		return fmt.Errorf("cannot rename the old data directory: %s already exists; delete or rename it", aside)
	}
	if err := os.Rename(data, aside); err != nil {
		return err
	}
	_, err := fmt.Fprintf(m.out, "This node's previous data was moved to %s. Delete that directory when you no longer need it.\n", aside)
	return err
}
