package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	"github.com/multiraftd/multiraftd/internal/usertext"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/transport/dial"
	"github.com/multiraftd/multiraftd/transport/tlsfiles"
	"github.com/multiraftd/multiraftd/transport/tlsfiles/issue"
)

const listNodesTimeout = 30 * time.Second

func certifyCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "certify HOST",
		Short: "Issue the certificate of a node that has joined the cluster",
		Long: "Issue a certificate for the node on the machine HOST, which is valid for one year and only for that\n" +
			"node's ID. Run the command on the machine with the CA of multiraftd open, and pass its output to\n" +
			"multiraftd join on HOST. The output has a private key. The command also deletes HOST's join file.\n\n" +
			"Use the command after a join, and to renew a certificate. The node needs no restart.",
		Args: cobra.ExactArgs(1),
		Example: `  # Pipe the output to: ssh machine-2.example multiraftd join
  multiraftd certify machine-2.example`,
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
		return m.printNodeCert(cmd.Context(), args[0])
	}
	return cmd
}

// printNodeCert prints a join file whose certificate is bound to the node on host.
func (m *installedNode) printNodeCert(ctx context.Context, host string) error {
	ca, err := issue.OpenAuthority(m.pathInConfigDir("ca", "ca.crt"), m.pathInConfigDir("ca", "ca.key"))
	if err != nil {
		return fmt.Errorf("%w; run this command as root on the machine with the CA of multiraftd open", err)
	}

	nodes, err := m.listNodes(ctx)
	if err != nil {
		return fmt.Errorf("cannot ask this machine's node for the ID of %s: %w", host, err)
	}

	// A replacement has a higher ID than the lost node on the same host.
	var id uint64
	for _, n := range nodes {
		if peerHost, _ := splitHostPort(n.GetPeerAddr()); strings.EqualFold(peerHost, host) {
			id = max(id, n.GetNodeId())
		}
	}
	if id == 0 {
		return fmt.Errorf("the cluster has no node on %s: start that node, wait until it has joined, "+
			"and run this command again with the host that you gave multiraftd open", host)
	}

	join := joinFile{Host: host, ClusterAddr: m.settings.Text("advertise-peer")}
	if err := m.addCert(&join, ca, id, certValidityDays); err != nil {
		return err
	}
	if err := os.Remove(m.pathInConfigDir("join", host)); err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	return json.NewEncoder(m.out).Encode(join)
}

// listNodes asks this machine's node for the cluster's nodes, and logs in with that node's certificate.
func (m *installedNode) listNodes(ctx context.Context) (nodes []*multiraftv1.NodeInfo, err error) {
	paths := m.settings.tlsPaths("client-tls")
	pair, pairErr := tlsfiles.ReadPair(paths.Cert, paths.Key)
	roots, rootsErr := readCertPool(paths.CA)
	if err := errors.Join(pairErr, rootsErr); err != nil {
		return nil, err
	}

	ownHost, _ := splitHostPort(m.settings.Text("advertise-client"))
	conn, err := dial.NewNodeConn(localAddr(m.settings.Text("client-addr")), grpc.WithTransportCredentials(
		credentials.NewTLS(&tls.Config{Certificates: []tls.Certificate{pair}, RootCAs: roots, ServerName: ownHost})))
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, conn.Close()) }()

	ctx, cancel := context.WithTimeout(ctx, listNodesTimeout)
	defer cancel()

	status, err := multiraftv1.NewAdminServiceClient(conn).ClusterStatus(ctx, &multiraftv1.ClusterStatusRequest{})
	return status.GetNodes(), err
}

func readCertPool(file string) (*x509.CertPool, error) {
	text, err := usertext.ReadFile(file)
	if err != nil {
		return nil, err
	}

	pool := x509.NewCertPool()
	if !pool.AppendCertsFromPEM(text) {
		return nil, fmt.Errorf("%s contains no certificate", file)
	}
	return pool, nil
}
