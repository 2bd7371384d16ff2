package kubelet

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/multiraftd/multiraftd/test/tools/kubernetes/internal/network"
)

const (
	// gracePeriodMin is the time between SIGTERM and SIGKILL after a forced deletion.
	gracePeriodMin = 2 * time.Second
	// retryInterval is the time between attempts to mount a volume or to create a container.
	retryInterval = 500 * time.Millisecond
)

// podWorker runs one pod, from its scheduling to its deletion.
type podWorker struct {
	kubelet    *Kubelet
	pod        *corev1.Pod                // as it was scheduled
	latest     atomic.Pointer[corev1.Pod] // for labels and annotations, which can change
	hostIP     string
	dir        string
	startTime  metav1.Time
	containers []*container // init containers first

	terminating latch // the pod was deleted
	graceOver   latch // the containers must be killed
	abandoned   latch // the pod's status must no longer be reported

	volumes podVolumes

	// mu guards the following fields, and the mutable fields of the containers.
	mu         sync.Mutex
	sandbox    *network.Sandbox
	podIP      string
	finished   bool // no container will start again
	conditions map[corev1.PodConditionType]corev1.PodCondition
	events     map[string]bool

	// reportMu keeps status updates in order.
	reportMu sync.Mutex
}

// latch is a context that stays done once set has been called.
type latch struct {
	context.Context
	set context.CancelFunc
}

func newLatch() latch {
	ctx, cancel := context.WithCancel(context.Background())
	return latch{ctx, cancel}
}

func (l latch) isSet() bool {
	return l.Err() != nil
}

// sleep waits for d, and reports whether ctx is still active.
func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
	return ctx.Err() == nil
}

func seconds[T int32 | int64](n T) time.Duration {
	return time.Duration(n) * time.Second
}

func newPodWorker(k *Kubelet, pod *corev1.Pod, hostIP string) *podWorker {
	w := &podWorker{
		kubelet:     k,
		pod:         pod,
		hostIP:      hostIP,
		dir:         filepath.Join(k.dir, "pods", string(pod.UID)),
		startTime:   metav1.Now(),
		terminating: newLatch(),
		graceOver:   newLatch(),
		abandoned:   newLatch(),
		conditions:  map[corev1.PodConditionType]corev1.PodCondition{},
		events:      map[string]bool{},
	}
	w.latest.Store(pod)
	w.volumes.worker = w

	for i, spec := range slices.Concat(pod.Spec.InitContainers, pod.Spec.Containers) {
		w.containers = append(w.containers, newContainer(w, spec, i < len(pod.Spec.InitContainers)))
	}
	return w
}

func (w *podWorker) update(pod *corev1.Pod) {
	w.latest.Store(pod)
	if pod.DeletionGracePeriodSeconds != nil {
		w.terminate(seconds(*pod.DeletionGracePeriodSeconds))
	}
}

// terminate stops the pod. If it is called several times, the earliest deadline applies.
func (w *podWorker) terminate(grace time.Duration) {
	w.terminating.set()
	time.AfterFunc(max(grace, gracePeriodMin), w.graceOver.set)
}

// abandon stops a pod that no longer exists in the API server.
func (w *podWorker) abandon() {
	w.abandoned.set()
	w.terminate(0)
}

func (w *podWorker) powerOff() error {
	w.mu.Lock()
	defer w.mu.Unlock()

	var err error
	if w.sandbox != nil {
		err = w.sandbox.Disconnect()
	}
	w.abandoned.set()
	w.graceOver.set()
	w.terminating.set()
	return err
}

func (w *podWorker) run() {
	w.report(func() {})
	if w.prepare() {
		w.runContainers()
	}

	var closeErr error
	w.report(func() {
		w.finished = true
		if w.sandbox != nil {
			closeErr = w.sandbox.Close()
			w.sandbox = nil
		}
	})

	<-w.terminating.Done()
	if err := errors.Join(closeErr, w.kubelet.deletePod(w.pod), os.RemoveAll(w.dir)); err != nil {
		w.logf("removing the pod: %v", err)
	}
}

// prepare creates the volumes and the network. It returns false if the pod is deleted first.
func (w *podWorker) prepare() bool {
	if feature := unsupportedFeature(&w.pod.Spec); feature != "" {
		w.event(corev1.EventTypeWarning, "NotSimulated", "the simulated kubelet does not support "+feature)
		<-w.terminating.Done()
		return false
	}

	for {
		err := w.volumes.sync()
		if err == nil {
			break
		}
		w.event(corev1.EventTypeWarning, "FailedMount", err.Error())
		if !sleep(w.terminating, retryInterval) {
			return false
		}
	}

	sandbox, err := network.NewSandbox(w.hostname())
	if err != nil {
		w.event(corev1.EventTypeWarning, "FailedCreatePodSandBox", err.Error())
		<-w.terminating.Done()
		return false
	}

	w.mu.Lock()
	defer w.mu.Unlock()
	w.sandbox = sandbox
	w.podIP = sandbox.IP
	return true
}

func (w *podWorker) runContainers() {
	var refresher sync.WaitGroup
	done := newLatch()
	defer refresher.Wait()
	defer done.set()

	// A mounted ConfigMap or Secret follows its object, and keeps its files if that is deleted.
	refresher.Go(func() {
		for sleep(done, time.Second) {
			if err := w.volumes.sync(); err != nil {
				w.event(corev1.EventTypeWarning, "FailedMount", err.Error())
			}
		}
	})

	var group sync.WaitGroup
	for _, c := range w.containers {
		if !c.isInit {
			group.Go(func() { c.run() })
		} else if !c.run() {
			return
		}
	}
	group.Wait()
}

// inSandbox calls f in the pod's network namespace.
func (w *podWorker) inSandbox(f func() error) error {
	w.mu.Lock()
	defer w.mu.Unlock()

	if w.sandbox == nil {
		return fmt.Errorf("pod %s is not running", w.pod.Name)
	}
	return w.sandbox.Do(f)
}

func (w *podWorker) hostname() string {
	return cmp.Or(w.pod.Spec.Hostname, w.pod.Name)
}

func (w *podWorker) logf(format string, args ...any) {
	log.Printf("kubelet: pod %s/%s: %s", w.pod.Namespace, w.pod.Name, fmt.Sprintf(format, args...))
}

// unsupportedFeature names a feature of the pod that is not simulated, or returns "".
func unsupportedFeature(spec *corev1.PodSpec) string {
	switch {
	case spec.ActiveDeadlineSeconds != nil:
		return "activeDeadlineSeconds on a pod"
	case spec.HostNetwork || spec.HostAliases != nil || spec.DNSConfig != nil:
		return "hostNetwork, hostAliases or dnsConfig"
	case spec.ReadinessGates != nil:
		return "readiness gates"
	}

	for _, c := range slices.Concat(spec.InitContainers, spec.Containers) {
		hooks := cmp.Or(c.Lifecycle, &corev1.Lifecycle{})
		switch {
		case c.RestartPolicy != nil:
			return "sidecar containers"
		case c.Stdin || c.TTY:
			return "attaching to a container"
		case hooks.PostStart != nil || hooks.PreStop != nil && hooks.PreStop.Sleep == nil && hooks.PreStop.Exec == nil:
			return "lifecycle hooks other than preStop with sleep or exec"
		}
	}
	return ""
}
