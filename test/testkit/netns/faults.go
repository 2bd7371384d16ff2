package netns

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"
)

// ephemeralPortMin is the lowest port of an outgoing connection. Servers must listen below it.
const ephemeralPortMin = 32768

// filter applies an nft statement to the packets from one host to another, as they leave the router.
func (n *Network) filter(from, to int, statement string) error {
	return n.router.run(fmt.Sprintf("nft add rule ip faults forward oifname host%d ip saddr %s %s",
		to, n.IP(from), statement))
}

func (n *Network) filterBothWays(a, b int, statement string) error {
	return errors.Join(n.filter(a, b, statement), n.filter(b, a, statement))
}

// Cut drops all packets between two hosts.
func (n *Network) Cut(a, b int) error { return n.filterBothWays(a, b, "drop") }

// CutOneWay drops the packets from one host to another.
func (n *Network) CutOneWay(from, to int) error { return n.filter(from, to, "drop") }

// Reject resets the connections that one host opens to another, including the established ones.
func (n *Network) Reject(from, to int) error {
	return n.filter(from, to, fmt.Sprintf("tcp dport < %d reject with tcp reset", ephemeralPortMin))
}

// Lose drops a random share of the packets between two hosts.
func (n *Network) Lose(a, b, percent int) error {
	return n.filterBothWays(a, b, fmt.Sprintf("numgen random mod 100 < %d drop", percent))
}

// DropLargePackets simulates an MTU black hole between two hosts. With jumbo frames, a TLS handshake
// still passes.
func (n *Network) DropLargePackets(a, b int) error {
	return n.filterBothWays(a, b, fmt.Sprintf("meta length > %d drop", n.mtu-50))
}

// Throttle drops the packets between two hosts that exceed a rate in one direction.
func (n *Network) Throttle(a, b, kibibytesPerSecond int) error {
	return n.filterBothWays(a, b, fmt.Sprintf("limit rate over %d kbytes/second drop", kibibytesPerSecond))
}

// BlockPort drops the packets from one host to a port of another.
func (n *Network) BlockPort(from, to, port int) error {
	return n.filter(from, to, fmt.Sprintf("tcp dport %d drop", port))
}

// Forget drops the packets of the established connections between two hosts, and lets new ones pass.
func (n *Network) Forget(a, b int) error {
	out, err := n.Command(context.Background(), a, "ss", "-Htn", "state", "established", "dst", n.IP(b)).Output()
	if err != nil {
		return fmt.Errorf("list the connections of host %d: %w", a, err)
	}

	var outgoing, incoming []string
	for line := range strings.Lines(string(out)) {
		var queues [2]int
		var local, remote string
		if _, err := fmt.Sscan(line, &queues[0], &queues[1], &local, &remote); err != nil {
			return fmt.Errorf("ss printed %q: %w", line, err)
		}

		local, remote = strings.TrimPrefix(local, n.IP(a)+":"), strings.TrimPrefix(remote, n.IP(b)+":")
		outgoing, incoming = append(outgoing, local+" . "+remote), append(incoming, remote+" . "+local)
	}
	if len(outgoing) == 0 {
		return fmt.Errorf("hosts %d and %d have no connection to forget", a, b)
	}

	const drop = "tcp sport . tcp dport { %s } drop"
	return errors.Join(n.filter(a, b, fmt.Sprintf(drop, strings.Join(outgoing, ", "))),
		n.filter(b, a, fmt.Sprintf(drop, strings.Join(incoming, ", "))))
}

// Delay adds a round-trip time between two hosts. The latest time applies to all delayed pairs.
func (n *Network) Delay(a, b int, roundTrip time.Duration) error {
	n.delay.oneWayNanos.Store(int64(roundTrip / 2))

	route := func(from, to int) error {
		rule := fmt.Sprintf("iif host%d to %s table %d", from, n.IP(to), delayTable)
		return n.runWithUndo(n.router, "ip rule add "+rule, "ip rule delete "+rule)
	}
	return errors.Join(route(a, b), route(b, a))
}

// LimitRate limits all traffic of a host, in each direction.
func (n *Network) LimitRate(host, megabitsPerSecond int) error {
	limit := func(ns namespace, device string) error {
		return n.runWithUndo(ns,
			fmt.Sprintf("tc qdisc add dev %s root tbf rate %dmbit burst 32kb latency 50ms", device, megabitsPerSecond),
			fmt.Sprintf("tc qdisc delete dev %s root", device))
	}
	return errors.Join(limit(n.router, fmt.Sprint("host", host)), limit(n.hosts[host], "eth0"))
}

func (n *Network) runWithUndo(ns namespace, line, undoLine string) error {
	err := ns.run(line)
	if err == nil {
		n.undo = append(n.undo, func() error { return ns.run(undoLine) })
	}
	return err
}

// Heal removes all faults.
func (n *Network) Heal() error {
	err := n.router.run("nft flush chain ip faults forward")
	for _, undo := range n.undo {
		err = errors.Join(err, undo())
	}
	n.undo = nil
	return err
}
