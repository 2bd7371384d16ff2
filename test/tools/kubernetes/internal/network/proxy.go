package network

import (
	"errors"
	"fmt"
	"io"
	"log"
	"math/rand/v2"
	"net"
	"strings"
	"sync/atomic"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/multiraftd/multiraftd/test/tools/kubernetes/internal/apiclient"
)

// proxy routes the TCP connections of Services. It listens on an address only while the Service
// has an endpoint, so that other connections are refused, as with kube-proxy.
type proxy struct {
	api       *apiclient.Client
	frontends map[string]*frontend // by listen address
}

type frontend struct {
	listener net.Listener
	backends atomic.Pointer[[]string]
}

// StartProxy serves the cluster IP addresses, node ports and load balancers of all Services.
func StartProxy(api *apiclient.Client) error {
	p := &proxy{api: api, frontends: map[string]*frontend{}}
	return apiclient.Reconcile("Service proxy", p.sync, api.Services.Informer(), api.Slices.Informer())
}

func (p *proxy) sync() error {
	var errs []error
	routes := map[string][]string{}
	for _, service := range p.api.Services.List() {
		if service.Spec.Type == corev1.ServiceTypeLoadBalancer && len(service.Status.LoadBalancer.Ingress) == 0 {
			errs = append(errs, p.createLoadBalancer(service))
		}
		for _, port := range service.Spec.Ports {
			backends := p.backends(service, port)
			for _, address := range listenAddresses(service, port) {
				routes[address] = backends
			}
		}
	}

	for address, f := range p.frontends {
		if len(routes[address]) == 0 {
			errs = append(errs, f.listener.Close())
			delete(p.frontends, address)
		}
	}
	for address, backends := range routes {
		if len(backends) > 0 {
			errs = append(errs, p.route(address, backends))
		}
	}
	return errors.Join(errs...)
}

func (p *proxy) createLoadBalancer(service *corev1.Service) error {
	ip := strings.Replace(service.Spec.ClusterIP, "10.96.", "10.98.", 1)
	status := corev1.ServiceStatus{}
	status.LoadBalancer.Ingress = []corev1.LoadBalancerIngress{{IP: ip}}

	path := apiclient.Path(service.Namespace, "services", service.Name)
	return p.api.Patch(path+"/status", apiclient.Object{"status": status})
}

func listenAddresses(service *corev1.Service, port corev1.ServicePort) []string {
	if net.ParseIP(service.Spec.ClusterIP) == nil {
		return nil
	}

	addresses := []string{fmt.Sprintf("%s:%d", service.Spec.ClusterIP, port.Port)}
	if port.NodePort != 0 {
		addresses = append(addresses, fmt.Sprintf(":%d", port.NodePort))
	}
	for _, ingress := range service.Status.LoadBalancer.Ingress {
		addresses = append(addresses, fmt.Sprintf("%s:%d", ingress.IP, port.Port))
	}
	return addresses
}

// backends returns the ready endpoints of a port. If there are none, it returns the terminating
// endpoints that still pass their readiness probe, as kube-proxy does.
func (p *proxy) backends(service *corev1.Service, port corev1.ServicePort) []string {
	var ready, terminating []string
	for _, slice := range slicesOf(p.api, service) {
		for _, target := range slice.Ports {
			if target.Name == nil || *target.Name != port.Name || target.Port == nil {
				continue
			}
			for _, endpoint := range slice.Endpoints {
				address := fmt.Sprintf("%s:%d", endpoint.Addresses[0], *target.Port)
				if holds(endpoint.Conditions.Ready) {
					ready = append(ready, address)
				} else if holds(endpoint.Conditions.Serving) {
					terminating = append(terminating, address)
				}
			}
		}
	}

	if len(ready) == 0 {
		return terminating
	}
	return ready
}

func (p *proxy) route(address string, backends []string) error {
	if f := p.frontends[address]; f != nil {
		f.backends.Store(&backends)
		return nil
	}

	listener, err := net.Listen("tcp", address)
	if err != nil {
		return err
	}

	f := &frontend{listener: listener}
	f.backends.Store(&backends)
	p.frontends[address] = f
	go f.serve()
	return nil
}

func (f *frontend) serve() {
	for {
		client, err := f.listener.Accept()
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err != nil {
			log.Panicf("Service proxy: %v", err)
		}

		backends := *f.backends.Load()
		go forward(client, backends[rand.IntN(len(backends))])
	}
}

func forward(client net.Conn, backend string) {
	defer client.Close()

	server, err := net.DialTimeout("tcp", backend, 10*time.Second)
	if err != nil {
		log.Printf("Service proxy: %v", err)
		return
	}
	Splice(client, server.(*net.TCPConn))
}

// Splice copies data in both directions until the server stops sending, and then closes server.
func Splice(client io.ReadWriter, server *net.TCPConn) {
	defer server.Close()

	// An error means that one side has disconnected. The other side sees its connection close.
	go func() {
		_, _ = io.Copy(server, client)
		_ = server.CloseWrite()
	}()
	_, _ = io.Copy(client, server)
}
