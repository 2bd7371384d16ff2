package remedy

import (
	"fmt"
	"net"
	"strings"

	"github.com/multiraftd/multiraftd/internal/usertext"
)

// Platform describes where the nodes run. The zero value stands for processes that an operator or a
// service manager starts.
type Platform struct {
	InKubernetes bool
	// RemoteStorage is the location that a new node needs, or "".
	RemoteStorage string
	// NeedsCredentials is true if a new node is known to need a certificate or a login.
	NeedsCredentials bool
	// KafkaListeners has the name, which may be empty, of each Kafka listener that a new node needs.
	KafkaListeners []string
}

// AddNode returns how to add a node. joinAddr is the address of a running node. rack may be empty.
func (p Platform) AddNode(joinAddr, rack string) string {
	if p.InKubernetes {
		advice := "raise nodes in the Helm values"
		if rack != "" {
			advice += ", with a free machine in zone " + usertext.Word(rack)
		}
		return advice + " (docs/kubernetes.md#scaling-up)"
	}

	command := "multiraftd start --data-dir NEW_DIR --client-addr HOST:PORT --peer-addr HOST:PORT " +
		"--http-addr HOST:PORT --join " + usertext.Word(joinAddr)
	if len(p.KafkaListeners) > 0 {
		var addrs []string
		for _, name := range p.KafkaListeners {
			addrs = append(addrs, strings.TrimPrefix(name+"=HOST:PORT", "="))
		}
		command += " --kafka-addr " + strings.Join(addrs, ",")
	}
	if rack != "" {
		command += " --rack " + usertext.Word(rack)
	}
	if p.RemoteStorage != "" {
		command += " --remote-storage " + usertext.Word(p.RemoteStorage)
	}
	if p.NeedsCredentials {
		command += " (add the TLS, --admins and --user settings; see docs/scaling.md#adding-a-node)"
	}
	if len(p.KafkaListeners) > 0 {
		command += " (add any --kafka-tls* and --kafka-sasl settings of the other nodes)"
	}
	return command
}

// RestartNode returns how to bring back the node that advertises peerAddr.
func (p Platform) RestartNode(peerAddr string) string {
	if p.InKubernetes {
		return "find out why the node's pod is not running: kubectl describe pod " + podName(peerAddr)
	}
	return "restart the node with its usual command line and data directory"
}

// ReplaceNode returns how to replace node n, which advertises peerAddr, with an empty node.
func (p Platform) ReplaceNode(n uint64, peerAddr, joinAddr string) string {
	if p.InKubernetes {
		return fmt.Sprintf("delete the pod %s and its PersistentVolumeClaim (docs/kubernetes.md#replacing-a-machine)",
			podName(peerAddr))
	}
	return fmt.Sprintf("mrctl node remove %d --force, then %s", n, p.AddNode(joinAddr, ""))
}

// Recover returns how to start a disaster recovery.
func (p Platform) Recover() string {
	if p.InKubernetes {
		return "stop all pods and run multiraftd recover (docs/kubernetes.md#disaster-recovery)"
	}
	return "stop all nodes and run multiraftd recover --data-dir DIR"
}

// podName returns the pod that advertises peerAddr, or a placeholder. The DNS name of a StatefulSet's
// pod starts with the pod's name.
func podName(peerAddr string) string {
	host, _, err := net.SplitHostPort(peerAddr)
	name, _, hasDomain := strings.Cut(host, ".")
	if err != nil || !hasDomain || net.ParseIP(host) != nil {
		return "POD"
	}
	return usertext.Word(name)
}
