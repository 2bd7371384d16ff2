package main

import (
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strconv"

	"github.com/spf13/pflag"

	"github.com/multiraftd/multiraftd/internal/portable"
	"github.com/multiraftd/multiraftd/node"
	"github.com/multiraftd/multiraftd/raftcore"
)

// The ports of node 1 in "multiraftd dev", as offsets from --base-port. With the default base port,
// Kafka has its usual port instead.
const (
	devBasePort         = 7070
	devClientPortOffset = 1
	devPeerPortOffset   = 11
	devHTTPPortOffset   = 21
	devKafkaPortOffset  = 30
	devKafkaPort        = 9092
	portMax             = 65535
)

const (
	loopbackHost     = "127.0.0.1"
	containerDataDir = "/data"
)

// setListenAddrs sets each listen address that the user has not set. The flags --base-port and
// --kafka-port take precedence over the environment and the file, like any flag.
func (o *devOptions) setListenAddrs(flags *pflag.FlagSet) (problems []string) {
	o.basePort, _ = flags.GetInt("base-port") // defineDevFlags has defined both flags as integers
	kafkaPort, _ := flags.GetInt("kafka-port")
	limit := portMax - devNodesMax + 1 - devKafkaPortOffset
	if flags.Changed("kafka-port") {
		limit = portMax - devNodesMax + 1 - devHTTPPortOffset
	}
	if o.basePort < 0 || o.basePort > limit {
		problems = append(problems,
			fmt.Sprintf("--base-port %d is out of range: 1 to %d, or 0 for free ports", o.basePort, limit))
	}
	if kafkaPort < 0 || kafkaPort > portMax-devNodesMax {
		problems = append(problems, fmt.Sprintf("--kafka-port %d is out of range: 1 to %d, or 0 to disable Kafka",
			kafkaPort, portMax-devNodesMax))
	}

	host := loopbackHost
	if o.inContainer {
		host = ""
	}

	addrAt := func(host string, offset int) string {
		if o.basePort == 0 {
			return joinHostPort(host, 0)
		}
		return joinHostPort(host, o.basePort+offset)
	}
	set := func(name, addr, portFlag string) {
		if flags.Changed(portFlag) && !flags.Changed(name) {
			o.dropSetting(name, "--"+portFlag+" takes precedence")
		}
		if o.settings[name].source == sourceDefault {
			o.settings[name] = settingValue{addr, sourceDefault}
		}
	}

	set("client-addr", addrAt(host, devClientPortOffset), "base-port")
	set("peer-addr", addrAt(loopbackHost, devPeerPortOffset), "base-port")
	set("http-addr", addrAt(host, devHTTPPortOffset), "base-port")
	switch {
	case flags.Changed("kafka-port") && flags.Changed("kafka-addr"):
		problems = append(problems, "--kafka-port and --kafka-addr cannot be combined")
	case flags.Changed("kafka-port") && kafkaPort == 0:
		set("kafka-addr", "", "kafka-port")
	case flags.Changed("kafka-port"):
		set("kafka-addr", joinHostPort(host, kafkaPort), "kafka-port")
	case o.basePort == devBasePort:
		set("kafka-addr", joinHostPort(host, devKafkaPort), "base-port")
	default:
		set("kafka-addr", addrAt(host, devKafkaPortOffset), "base-port")
	}

	o.hasDefaultKafkaAddr = !flags.Changed("kafka-port") && o.settings["kafka-addr"].source == sourceDefault &&
		o.settings["advertise-kafka"].source == sourceDefault
	return problems
}

// setAdvertisedAddrs makes each listener advertise an address that works on this machine, and
// through a container's port that is published under the same number.
func (o *devOptions) setAdvertisedAddrs() {
	for _, kind := range []string{"client", "peer", "kafka"} {
		if o.settings.Text("advertise-"+kind) != "" {
			continue
		}

		entries := parseListenerEntries(o.settings.Text(kind + "-addr"))
		for i := range entries {
			entries[i].value = localAddr(entries[i].value)
		}
		if text := formatListenerEntries(entries); text != o.settings.Text(kind+"-addr") {
			o.settings["advertise-"+kind] = settingValue{text, sourceDefault}
		}
	}
}

// localAddr replaces the wildcard host of a listen address with the loopback address.
func localAddr(addr string) string {
	host, port, err := net.SplitHostPort(addr)
	if err == nil && (host == "" || net.ParseIP(host).IsUnspecified()) {
		return net.JoinHostPort(loopbackHost, port)
	}
	return addr
}

// avoidBusyKafkaPorts selects free ports for Kafka if the user has chosen none, and another program,
// such as Kafka itself, uses one of the default ports.
func (o *devOptions) avoidBusyKafkaPorts(first *node.Config, nodeCount int, stderr io.Writer) {
	if !o.hasDefaultKafkaAddr {
		return
	}

	host, port := splitHostPort(first.KafkaAddrs[0])
	for i := 0; port > 0 && i < nodeCount; i++ {
		lis, err := net.Listen("tcp", joinHostPort(host, port+i))
		if err == nil {
			err = lis.Close()
		}
		if err == nil {
			continue
		}

		fmt.Fprintf(stderr, "multiraftd: warning: serving Kafka clients on other ports: %v. "+
			"To choose the ports, use --kafka-port (make run ARGS='--kafka-port %d')\n", err, devKafkaPort+100)
		first.KafkaAddrs = []string{joinHostPort(host, 0)}
		first.AdvertiseKafka = []string{joinHostPort(loopbackHost, 0)}
		return
	}
}

// devNodeConfigs derives the configurations of all nodes from that of the first.
func devNodeConfigs(first node.Config, count int, stored storedDevCluster, p *devPorts) ([]node.Config, error) {
	configs := make([]node.Config, count)
	peers := map[raftcore.NodeID]string{}
	for i := range configs {
		cfg := first
		cfg.ID = raftcore.NodeID(i + 1)
		cfg.DataDir = devNodeDir(first.DataDir, cfg.ID)
		cfg.Logger = first.Logger.With("node", cfg.ID)
		cfg.ClientAddr, cfg.AdvertiseClient = p.assign(first.ClientAddr, first.AdvertiseClient, i)
		cfg.PeerAddr, cfg.AdvertisePeer = p.assign(first.PeerAddr, first.AdvertisePeer, i)
		cfg.HTTPAddr, _ = p.assign(first.HTTPAddr, "", i)

		cfg.KafkaAddrs = make([]string, len(first.KafkaAddrs))
		cfg.AdvertiseKafka = make([]string, len(first.KafkaAddrs))
		copy(cfg.AdvertiseKafka, first.AdvertiseKafka)
		for j, addr := range first.KafkaAddrs {
			cfg.KafkaAddrs[j], cfg.AdvertiseKafka[j] = p.assign(addr, cfg.AdvertiseKafka[j], i)
		}

		peers[cfg.ID] = cfg.AdvertisePeer
		configs[i] = cfg
	}

	for i := range configs {
		stored.configureMembership(&configs[i], peers)
	}
	return configs, p.err
}

// devPorts assigns the ports of a development cluster.
type devPorts struct {
	assignedAddrs []string
	releases      []func() error
	err           error // the first failure of assign
}

// assign converts a listen address of node 1 and its advertised address to those of a later node,
// by adding index to the ports. A listen port of 0 becomes a free port, and an advertised port of 0
// becomes the listen port. An empty advertised address becomes the listen address.
func (p *devPorts) assign(firstListen, firstAdvertised string, index int) (listen, advertised string) {
	if firstListen == "" || p.err != nil {
		return firstListen, firstAdvertised
	}

	host, port := splitHostPort(firstListen)
	if port > 0 {
		port += index
	} else {
		var release func() error
		if port, release, p.err = portable.ReservePort(0); p.err != nil {
			return firstListen, firstAdvertised
		}
		p.releases = append(p.releases, release)
	}

	listen = joinHostPort(host, port)
	if slices.Contains(p.assignedAddrs, listen) {
		p.err = &node.UsageError{Faults: []string{fmt.Sprintf("two listeners would use the address %s: "+
			"choose ports that differ by at least the number of nodes, because each node adds 1 to them", listen)}}
	}
	p.assignedAddrs = append(p.assignedAddrs, listen)

	if firstAdvertised == "" {
		return listen, listen
	}
	advertisedHost, advertisedPort := splitHostPort(firstAdvertised)
	if advertisedPort == 0 {
		return listen, joinHostPort(advertisedHost, port)
	}
	return listen, joinHostPort(advertisedHost, advertisedPort+index)
}

func (p *devPorts) release() (err error) {
	for _, release := range p.releases {
		err = errors.Join(err, release())
	}
	return err
}

// splitHostPort splits an address that node.Config.Validate has accepted.
func splitHostPort(addr string) (host string, port int) {
	host, text, _ := net.SplitHostPort(addr)
	port, _ = strconv.Atoi(text)
	return host, port
}

func joinHostPort(host string, port int) string { return net.JoinHostPort(host, strconv.Itoa(port)) }
