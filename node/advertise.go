package node

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/multiraftd/multiraftd/node/internal/httpapi"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/access"
)

// AdvertiseKafka changes the addresses that Kafka clients receive for this node, until the node
// stops. addrs has one address for each element of Config.KafkaAddrs. A container can thus advertise
// a port that is mapped only after its start.
//
// AdvertiseKafka returns nil when the cluster metadata has the addresses, and a [*UsageError] if
// they are invalid. After any other error, the change may still take effect.
func (n *Node) AdvertiseKafka(ctx context.Context, addrs []string) error {
	return n.registration.advertiseKafka(ctx, addrs)
}

func (r *registration) advertiseKafka(ctx context.Context, addrs []string) error {
	if err := r.cfg.checkNewKafkaAddrs(addrs); err != nil {
		return &UsageError{[]string{err.Error()}}
	}

	r.advertiseMu.Lock() // a concurrent change could keep these addresses from ever being registered
	defer r.advertiseMu.Unlock()

	addrs = slices.Clone(addrs)
	r.advertisedKafkaAddrs.Store(&addrs)
	isRegistered := awaitStartupStep(ctx, func() bool {
		rec, _ := r.core.Table().Meta.Node(r.self.NodeID) // an unknown node is nil and has no addresses
		return slices.Equal(rec.GetKafkaAddrs(), addrs)
	})
	if !isRegistered {
		return fmt.Errorf("the cluster has not recorded the new Kafka addresses yet: %w",
			errors.Join(ctx.Err(), r.notReadyReason()))
	}
	return nil
}

// checkNewKafkaAddrs must reject every address that the cluster would, because a rejected
// registration stops the node.
func (c *Config) checkNewKafkaAddrs(addrs []string) error {
	if len(addrs) != len(c.KafkaAddrs) || len(addrs) == 0 {
		return fmt.Errorf("got %d addresses for %d Kafka listeners: give one host:port for each listener",
			len(addrs), len(c.KafkaAddrs))
	}

	for _, addr := range addrs {
		if !advertisedAddrPattern.MatchString(addr) || checkAddr(addr) != nil || isWildcardAddr(addr) ||
			len(addr) > metadata.NodeFieldBytesMax {
			return fmt.Errorf("invalid address %.100q: want a host:port that Kafka clients can connect to, "+
				"such as localhost:32768", addr)
		}
	}
	return nil
}

var advertisedAddrPattern = regexp.MustCompile(`^([\w.-]+|\[[\w.:%-]+\]):[1-9]\d*$`)

// Limits of PUT /dev/advertise-kafka.
const (
	advertiseBodyBytesMax = 16 << 10
	advertiseTimeout      = 10 * time.Second
)

// serveAdvertiseKafka changes the advertised Kafka addresses to those in the request's body.
func (p *httpHandlers) serveAdvertiseKafka(w http.ResponseWriter, r *http.Request) {
	if r.Method != http.MethodPut {
		w.Header().Set("Allow", http.MethodPut)
		httpapi.Reject(w, r, "use the method PUT", http.StatusMethodNotAllowed)
		return
	}

	body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, advertiseBodyBytesMax))
	if err != nil {
		httpapi.Reject(w, r, "cannot read the addresses: "+err.Error(), http.StatusBadRequest)
		return
	}

	ctx, cancel := context.WithTimeout(r.Context(), advertiseTimeout)
	defer cancel()

	addrs := parseAddrList(string(body))
	err = p.registration.advertiseKafka(ctx, addrs)
	if _, isInvalid := errors.AsType[*UsageError](err); isInvalid {
		p.auditAdvertiseKafka(r, addrs, access.Failed, err)
		httpapi.Reject(w, r, err.Error(), http.StatusBadRequest)
		return
	}
	if err != nil {
		p.auditAdvertiseKafka(r, addrs, access.Unknown, err)
		httpapi.Reject(w, r, err.Error(), http.StatusServiceUnavailable)
		return
	}

	p.auditAdvertiseKafka(r, addrs, access.Done, nil)
	p.cfg.Logger.Info("changed the advertised Kafka addresses", "told", addrs, "client", r.RemoteAddr)
	w.WriteHeader(http.StatusNoContent)
}

func (p *httpHandlers) auditAdvertiseKafka(r *http.Request, addrs []string, outcome access.Decision, err error) {
	caller, _ := access.CallerFromContext(r.Context()) // authenticateAPI has set it
	p.authorizer.Note(access.Event{
		Who: caller, Act: "advertise-kafka", Decision: outcome, Why: err, Operation: "advertise-kafka",
		Target: fmt.Sprint("node:", p.self.NodeID), Details: fmt.Sprintf("addresses=%q", strings.Join(addrs, ",")),
	})
}

// parseAddrList splits text at commas, white space and byte-order marks.
func parseAddrList(text string) []string {
	return strings.FieldsFunc(text, func(r rune) bool { return r == ',' || r == '\ufeff' || unicode.IsSpace(r) })
}
