package netns

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
)

// These are the usual values for the MTU.
const EthernetMTU, JumboMTU = 1500, 9000

// ClientHost is the host of the clients. The other hosts are numbered from 1.
const ClientHost = 0

// Network is a set of hosts. Only one goroutine at a time may change its faults.
type Network struct {
	router namespace
	hosts  []namespace
	delay  *delayLine
	mtu    int
	// undo holds the commands that remove the current delays and rate limits.
	undo []func() error
}

// New returns a network of the client host and the given number of other hosts.
func New(hosts, mtu int) (_ *Network, err error) {
	n := &Network{mtu: mtu}
	defer func() {
		if err != nil {
			err = errors.Join(err, n.Close())
		}
	}()

	if err := n.createRouter(); err != nil {
		return nil, err
	}
	for range hosts + 1 {
		if err := n.addHost(); err != nil {
			return nil, err
		}
	}
	return n, nil
}

func (n *Network) createRouter() (err error) {
	if n.router, err = newNamespace(); err != nil {
		return err
	}

	// Delayed packets return from another device than that of their source address.
	err = n.router.call(func() error {
		set := func(name, value string) error { return os.WriteFile("/proc/sys/net/ipv4/"+name, []byte(value), 0) }
		return errors.Join(set("ip_forward", "1"), set("conf/all/rp_filter", "0"), set("conf/default/rp_filter", "0"))
	})
	if err != nil {
		return err
	}

	if n.delay, err = startDelayLine(n.router); err != nil {
		return err
	}
	return n.router.run(
		fmt.Sprintf("ip link set %s mtu %d txqueuelen 10000 up", delayDevice, n.mtu),
		fmt.Sprintf("ip route add default dev %s table %d", delayDevice, delayTable),
		"nft add table ip faults",
		"nft add chain ip faults forward { type filter hook forward priority 0 ; }")
}

func (n *Network) addHost() error {
	host, err := newNamespace()
	if err != nil {
		return err
	}

	id := len(n.hosts)
	n.hosts = append(n.hosts, host)
	gateway := fmt.Sprintf("198.18.%d.1", id)
	if err := n.router.run(
		fmt.Sprintf("ip link add host%d mtu %d up type veth peer name eth0 mtu %d netns %s",
			id, n.mtu, n.mtu, host.path()),
		fmt.Sprintf("ip address add %s/24 dev host%d", gateway, id)); err != nil {
		return err
	}

	// Without segmentation offload, a fault applies to each packet on its own.
	return host.run("ip link set lo up", "ip link set eth0 gso_max_segs 1 up",
		fmt.Sprintf("ip address add %s/24 dev eth0", n.IP(id)), "ip route add default via "+gateway)
}

// IP returns the address of a host.
func (n *Network) IP(host int) string { return fmt.Sprintf("198.18.%d.2", host) }

// Command returns a command that runs on a host.
func (n *Network) Command(ctx context.Context, host int, name string, args ...string) *exec.Cmd {
	return n.hosts[host].command(ctx, name, args...)
}

// DialContext connects from the client host. The address must have an IP, not a name.
func (n *Network) DialContext(ctx context.Context, network, addr string) (conn net.Conn, err error) {
	err = n.hosts[ClientHost].call(func() (err error) {
		conn, err = new(net.Dialer).DialContext(ctx, network, addr)
		return err
	})
	return conn, err
}

// Close releases the namespaces.
func (n *Network) Close() (err error) {
	if n.delay != nil {
		err = n.delay.close()
	}
	for _, ns := range append(n.hosts, n.router) {
		if ns.File != nil {
			err = errors.Join(err, ns.Close())
		}
	}
	return err
}
