package network

import (
	"fmt"
	"log"
	"net"
	"net/netip"
	"strings"

	"golang.org/x/net/dns/dnsmessage"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"

	"github.com/multiraftd/multiraftd/test/tools/kubernetes/internal/apiclient"
)

// ResolvConf returns the /etc/resolv.conf of a pod in the namespace.
func ResolvConf(namespace string) []byte {
	const format = "search %s.svc.cluster.local svc.cluster.local cluster.local\nnameserver %s\noptions ndots:5\n"
	return fmt.Appendf(nil, format, namespace, HostIP)
}

// StartDNS serves the A records of Services and their pods. It neither caches nor forwards.
func StartDNS(api *apiclient.Client) error {
	conn, err := net.ListenPacket("udp", HostIP+":53")
	if err != nil {
		return fmt.Errorf("starting the DNS server: %w", err)
	}

	go func() {
		for {
			if err := serveQuery(api, conn); err != nil {
				log.Printf("DNS server: %v", err)
			}
		}
	}()
	return nil
}

func serveQuery(api *apiclient.Client, conn net.PacketConn) error {
	packet := make([]byte, 1500)
	n, client, err := conn.ReadFrom(packet)
	if err != nil {
		return err
	}

	var query dnsmessage.Message
	if err := query.Unpack(packet[:n]); err != nil {
		return err
	}
	if len(query.Questions) != 1 {
		return fmt.Errorf("query has %d questions, want 1", len(query.Questions))
	}
	question := query.Questions[0]

	response := dnsmessage.Message{
		Header:    dnsmessage.Header{ID: query.ID, Response: true, Authoritative: true, RecursionAvailable: true},
		Questions: query.Questions,
	}
	addresses := lookup(api, strings.ToLower(question.Name.String()))
	if len(addresses) == 0 {
		response.RCode = dnsmessage.RCodeNameError
	}
	if question.Type == dnsmessage.TypeA {
		for _, address := range addresses {
			response.Answers = append(response.Answers, dnsmessage.Resource{
				Header: dnsmessage.ResourceHeader{Name: question.Name, Class: dnsmessage.ClassINET, TTL: 5},
				Body:   &dnsmessage.AResource{A: netip.MustParseAddr(address).As4()},
			})
		}
	}

	packet, err = response.Pack()
	if err != nil {
		return err
	}
	_, err = conn.WriteTo(packet, client)
	return err
}

// lookup resolves [HOST.]SERVICE.NAMESPACE.svc.cluster.local.
func lookup(api *apiclient.Client, name string) []string {
	name, inCluster := strings.CutSuffix(name, ".svc.cluster.local.")
	labels := strings.Split(name, ".")
	host := ""
	if len(labels) == 3 {
		host, labels = labels[0], labels[1:]
	}
	if !inCluster || len(labels) != 2 {
		return nil
	}

	service, ok := api.Services.Get(labels[1], labels[0])
	if !ok || service.Spec.ClusterIP == "" {
		return nil
	}
	if host == "" && service.Spec.ClusterIP != corev1.ClusterIPNone {
		return []string{service.Spec.ClusterIP}
	}

	// With publishNotReadyAddresses, the EndpointSlice controller marks every endpoint as ready.
	var addresses []string
	for _, slice := range slicesOf(api, service) {
		for _, endpoint := range slice.Endpoints {
			matches := host == "" || endpoint.Hostname != nil && *endpoint.Hostname == host
			if matches && holds(endpoint.Conditions.Ready) {
				addresses = append(addresses, endpoint.Addresses...)
			}
		}
	}
	return addresses
}

func slicesOf(api *apiclient.Client, service *corev1.Service) []*discoveryv1.EndpointSlice {
	var found []*discoveryv1.EndpointSlice
	for _, slice := range api.Slices.List() {
		if slice.Namespace == service.Namespace && slice.Labels[discoveryv1.LabelServiceName] == service.Name {
			found = append(found, slice)
		}
	}
	return found
}

// holds reports whether an endpoint is ready or serving. The API defines nil as true for both.
func holds(condition *bool) bool {
	return condition == nil || *condition
}
