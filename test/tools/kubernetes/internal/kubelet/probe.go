package kubelet

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/intstr"
)

// Like a real kubelet, the prober opens a new connection each time and accepts any certificate.
var probeClient = &http.Client{Transport: &http.Transport{
	DisableKeepAlives: true,
	TLSClientConfig:   &tls.Config{InsecureSkipVerify: true},
}}

// runProbes updates the container's readiness until p exits. It sets unhealthy if the startup probe
// or the liveness probe fails.
func (c *container) runProbes(p *process, unhealthy latch) {
	w := c.worker
	if c.spec.StartupProbe != nil {
		started := false
		for started = range c.probeResults(p, "Startup", c.spec.StartupProbe) {
			break
		}
		if !started {
			unhealthy.set()
			return
		}
	}

	ready := c.spec.ReadinessProbe == nil && !c.isInit
	w.report(func() {
		c.status.Started = new(true)
		c.status.Ready = ready
	})

	var liveness sync.WaitGroup
	defer liveness.Wait()
	liveness.Go(func() {
		for live := range c.probeResults(p, "Liveness", c.spec.LivenessProbe) {
			if !live {
				unhealthy.set()
				return
			}
		}
	})

	for result := range c.probeResults(p, "Readiness", c.spec.ReadinessProbe) {
		if result != ready {
			ready = result
			w.report(func() { c.status.Ready = ready })
		}
	}
}

// probeResults runs a probe periodically until p exits, and yields each result that has reached its
// threshold. A nil probe yields nothing.
func (c *container) probeResults(p *process, kind string, probe *corev1.Probe) func(func(bool) bool) {
	return func(yield func(bool) bool) {
		if probe == nil {
			return
		}

		var successes, failures int32
		for delay := probe.InitialDelaySeconds; sleep(p.exited, seconds(delay)); delay = probe.PeriodSeconds {
			err := c.probeOnce(p, probe)
			if err == nil {
				successes, failures = successes+1, 0
			} else {
				successes, failures = 0, failures+1
				c.worker.event(corev1.EventTypeWarning, "Unhealthy", kind+" probe failed: "+err.Error())
			}

			decided := successes >= probe.SuccessThreshold || failures >= probe.FailureThreshold
			if decided && !yield(err == nil) {
				return
			}
		}
	}
}

func (c *container) probeOnce(p *process, probe *corev1.Probe) error {
	ctx, cancel := context.WithTimeout(p.exited, seconds(probe.TimeoutSeconds))
	defer cancel()

	switch {
	case probe.HTTPGet != nil:
		scheme := strings.ToLower(string(probe.HTTPGet.Scheme))
		return probeHTTP(ctx, scheme+"://"+c.address(probe.HTTPGet.Port)+probe.HTTPGet.Path)
	case probe.Exec != nil:
		return p.exec(ctx, probe.Exec.Command, nil, io.Discard, io.Discard)
	case probe.TCPSocket != nil:
		conn, err := new(net.Dialer).DialContext(ctx, "tcp", c.address(probe.TCPSocket.Port))
		if err != nil {
			return err
		}
		return conn.Close()
	}
	return errors.New("the simulated kubelet does not support gRPC probes")
}

func probeHTTP(ctx context.Context, url string) error {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return err
	}
	response, err := probeClient.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()

	// A real kubelet does not put the response's body in the event either.
	if response.StatusCode >= http.StatusBadRequest {
		return fmt.Errorf("HTTP probe failed with statuscode: %d", response.StatusCode)
	}
	return nil
}

// address returns the pod's address for a port number or a port name.
func (c *container) address(port intstr.IntOrString) string {
	for _, declared := range c.spec.Ports {
		if port.Type == intstr.String && declared.Name == port.StrVal {
			port = intstr.FromInt32(declared.ContainerPort)
		}
	}
	return net.JoinHostPort(c.worker.podIP, port.String())
}
