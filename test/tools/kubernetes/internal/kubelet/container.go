package kubelet

import (
	"context"
	"fmt"
	"io"
	"sync"
	"syscall"
	"time"

	corev1 "k8s.io/api/core/v1"
)

// The delay before a restart doubles up to backoffMax. The first restart is immediate. A real
// kubelet starts at 10 seconds and ends at 5 minutes.
const (
	backoffMin = time.Second
	backoffMax = 10 * time.Second
)

// container runs and restarts one container of a pod.
type container struct {
	worker *podWorker
	spec   corev1.Container
	isInit bool

	// worker.mu guards these fields.
	status   corev1.ContainerStatus
	attempts []*process
}

func newContainer(w *podWorker, spec corev1.Container, isInit bool) *container {
	reason := "ContainerCreating"
	if len(w.pod.Spec.InitContainers) > 0 {
		reason = "PodInitializing"
	}

	status := corev1.ContainerStatus{Name: spec.Name, Image: spec.Image, Started: new(false)}
	status.State.Waiting = &corev1.ContainerStateWaiting{Reason: reason}
	return &container{worker: w, spec: spec, isInit: isInit, status: status}
}

// running returns the container's process, or nil if it is not running.
func (c *container) running() *process {
	c.worker.mu.Lock()
	defer c.worker.mu.Unlock()

	if c.status.State.Running == nil {
		return nil
	}
	return c.attempts[len(c.attempts)-1]
}

// run returns when the container will not be restarted, and reports whether it succeeded.
func (c *container) run() bool {
	w := c.worker
	policy := w.pod.Spec.RestartPolicy
	backoff := time.Duration(0)
	for {
		p := c.create()
		if p == nil {
			return false
		}

		exit := c.supervise(p)
		succeeded := exit.ExitCode == 0
		final := w.terminating.isSet() || policy == corev1.RestartPolicyNever ||
			succeeded && (c.isInit || policy == corev1.RestartPolicyOnFailure)
		w.report(func() {
			c.status.State = corev1.ContainerState{Terminated: exit}
			c.status.Ready = c.isInit && succeeded
			c.status.Started = new(false)
		})
		if final {
			return succeeded
		}

		if backoff > 0 {
			c.wait("CrashLoopBackOff", "BackOff", "Back-off restarting failed container "+c.spec.Name)
			sleep(w.terminating, backoff)
		}
		backoff = min(max(2*backoff, backoffMin), backoffMax)
	}
}

// create prepares the next process. It waits for the image and for the objects that the variables
// refer to, and returns nil if the pod is deleted first.
func (c *container) create() *process {
	w := c.worker
	for !w.terminating.isSet() {
		image, ok := w.kubelet.images[c.spec.Image]
		if !ok {
			c.wait("ImagePullBackOff", "Failed", fmt.Sprintf("Failed to pull image %q: not found", c.spec.Image))
			<-w.terminating.Done()
			return nil
		}

		p, err := newProcess(c, image, len(c.attempts))
		if err == nil {
			return p
		}
		c.wait("CreateContainerConfigError", "Failed", "Error: "+err.Error())
		sleep(w.terminating, retryInterval)
	}
	return nil
}

// wait reports why the container is not running.
func (c *container) wait(reason, eventReason, message string) {
	c.worker.event(corev1.EventTypeWarning, eventReason, message)
	c.worker.report(func() {
		c.setState(corev1.ContainerState{Waiting: &corev1.ContainerStateWaiting{Reason: reason, Message: message}})
	})
}

// setState changes the state and keeps the last exit. The caller must hold worker.mu.
func (c *container) setState(state corev1.ContainerState) {
	if c.status.State.Terminated != nil {
		c.status.LastTerminationState = c.status.State
	}
	c.status.State = state
}

// supervise starts p, probes it, stops it if necessary, and returns its exit status.
func (c *container) supervise(p *process) *corev1.ContainerStateTerminated {
	w := c.worker
	p.start()
	w.report(func() {
		c.setState(corev1.ContainerState{Running: &corev1.ContainerStateRunning{StartedAt: p.startedAt}})
		c.status.ContainerID = p.id
		c.status.RestartCount = int32(len(c.attempts))
		c.attempts = append(c.attempts, p)
	})
	w.event(corev1.EventTypeNormal, "Started", "Started container "+c.spec.Name)

	var prober sync.WaitGroup
	unhealthy := newLatch()
	prober.Go(func() { c.runProbes(p, unhealthy) })
	defer prober.Wait()

	select {
	case <-p.exited.Done():
	case <-w.terminating.Done():
		c.stop(p, "Stopping container "+c.spec.Name)
	case <-unhealthy.Done():
		c.stop(p, "Container "+c.spec.Name+" failed liveness probe, will be restarted")
	}
	return p.exit
}

// stop runs the preStop hook and sends SIGTERM. When the grace period ends, it sends SIGKILL.
func (c *container) stop(p *process, message string) {
	w := c.worker
	grace := w.graceOver.Context
	if !w.terminating.isSet() {
		var cancel context.CancelFunc
		grace, cancel = context.WithTimeout(grace, seconds(*w.pod.Spec.TerminationGracePeriodSeconds))
		defer cancel()
	}
	defer context.AfterFunc(grace, func() { p.signal(syscall.SIGKILL) })()
	w.event(corev1.EventTypeNormal, "Killing", message)

	if hooks := c.spec.Lifecycle; hooks != nil && hooks.PreStop != nil {
		if hooks.PreStop.Sleep != nil {
			sleep(p.exited, seconds(hooks.PreStop.Sleep.Seconds))
		} else if err := p.exec(grace, hooks.PreStop.Exec.Command, nil, io.Discard, io.Discard); err != nil {
			w.event(corev1.EventTypeWarning, "FailedPreStopHook", err.Error())
		}
	}

	if grace.Err() == nil {
		p.signal(syscall.SIGTERM)
	}
	<-p.exited.Done()
}
