package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	"github.com/multiraftd/multiraftd/node"
	"github.com/multiraftd/multiraftd/transport/tlsfiles"
)

const (
	packagedFile = "/etc/multiraftd/multiraftd.yaml"
	serviceUnit  = "multiraftd"
	// systemdRuns is there on a machine that systemd has booted: sd_booted(3).
	systemdRuns = "/run/systemd/system"

	certificateDays = 365
	authorityDays   = 3650
	folderMode      = 0o755
	secretMode      = 0o600
)

// machine is one on which a package has installed a node. What open and join make stands beside its file of settings:
//
//	tls/ca.crt tls/node.crt tls/node.key   the node's
//	ca/ca.crt ca/ca.key                    the CA, on the machine that was opened first, for root alone
//	join/HOST                              what HOST needs to join, for root alone
type machine struct {
	file     string
	settings effective
	out      io.Writer
}

// bindMachine adds the flag that says which machine's settings a command changes.
func bindMachine(cmd *cobra.Command) (file *string) {
	return cmd.Flags().String("config", packagedFile, "the node's YAML configuration `file`")
}

func newMachine(file string, out io.Writer) (*machine, error) {
	e, err := settingsIn(file)
	return &machine{file, e, out}, err
}

// at is the path of what stands beside the settings.
func (m *machine) at(path ...string) string {
	return filepath.Join(append([]string{filepath.Dir(m.file)}, path...)...)
}

// isOpen says that others reach the node.
func (m *machine) isOpen() bool { return m.settings.String("advertise-peer") != "" }

// state is the directory above the data's: it is there before the node has run, and belongs to the node's user.
func (m *machine) state() string { return filepath.Dir(m.settings.String("data-dir")) }

// under is an address that the node listens on, as others reach it under a name.
func (m *machine) under(host, key string) (string, error) {
	_, port, err := net.SplitHostPort(m.settings.String(key))
	if err != nil {
		return "", usageFault("%s: %s: %v", m.file, key, err)
	}
	return net.JoinHostPort(host, port), nil
}

// publish changes the settings so that others reach the node under a name, with TLS.
func (m *machine) publish(host string, change func(*fileText) error) error {
	text, err := readText(m.file)
	if err != nil {
		return err
	}
	for _, name := range []string{"client", "peer"} {
		address, err := m.under(host, name+"-addr")
		if err != nil {
			return err
		}
		everywhere, err := m.under("", name+"-addr")
		if err != nil {
			return err
		}
		err = errors.Join(text.set(name+"-addr", everywhere), text.set("advertise-"+name, address),
			text.set(name+"-tls-cert", m.at("tls", "node.crt")), text.set(name+"-tls-key", m.at("tls", "node.key")), text.set(name+"-tls-ca", m.at("tls", "ca.crt")))
		if err != nil {
			return err
		}
	}
	text.unset("bootstrap")
	if err := change(&text); err != nil {
		return err
	}
	return text.replace(m.file)
}

// covers refuses a certificate that somebody has put there for other names.
func (m *machine) covers(host string) error {
	pair, err := tlsfiles.ReadPair(m.at("tls", "node.crt"), m.at("tls", "node.key"))
	if err != nil {
		return err
	}
	if err := pair.Leaf.VerifyHostname(host); err != nil {
		return fmt.Errorf("cannot use certificate %s: %w; remove node.crt and node.key and run this command again to install a new certificate", m.at("tls", "node.crt"), err)
	}
	return nil
}

// supervised says whether systemd runs this node.
func (m *machine) supervised() bool {
	_, err := os.Stat(systemdRuns)
	return err == nil && m.file == packagedFile
}

func (m *machine) systemctl(ctx context.Context, verb string) error {
	cmd := exec.CommandContext(ctx, "systemctl", verb, serviceUnit)
	cmd.Stdout, cmd.Stderr = m.out, m.out
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("systemctl %s %s: %w; see journalctl -u %s for the cause", verb, serviceUnit, err, serviceUnit)
	}
	return nil
}

// restart has the node take its new settings, or says how.
func (m *machine) restart(ctx context.Context) error {
	if m.supervised() {
		return m.systemctl(ctx, "restart")
	}
	_, err := fmt.Fprintf(m.out, "This node is not managed by systemd. Stop the node if it is running, then start it with:\n\n    multiraftd start --config %s\n\n", m.file)
	return err
}

// stop ends the node, or refuses while it runs.
func (m *machine) stop(ctx context.Context) error {
	if m.supervised() {
		return m.systemctl(ctx, "stop")
	}
	listener, err := net.Listen("tcp", m.settings.String("client-addr"))
	if err != nil {
		return fmt.Errorf("stop the node on this machine first: the node appears to be running, because this command cannot listen on the node's client address: %w", err)
	}
	return listener.Close()
}

func days(n int) time.Time { return time.Now().Add(time.Duration(n) * 24 * time.Hour) }

func exists(name string) bool {
	_, err := os.Lstat(name)
	return err == nil
}

func usageFault(format string, args ...any) error {
	return &node.UsageError{Faults: []string{fmt.Sprintf(format, args...)}}
}
