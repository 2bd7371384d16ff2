// Package kubelet simulates the kubelets and container runtimes of all machines. A container is a
// chrooted process in its pod's network namespace. The package mounts file systems, so the process
// needs a private mount namespace.
//
// A pod that uses a feature which is not simulated does not start, and gets an event that names the
// feature. Resource limits, capabilities and seccomp profiles are the exception: they are ignored.
package kubelet

import (
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"sync"
	"syscall"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/resource"
	"k8s.io/apimachinery/pkg/types"

	"github.com/multiraftd/multiraftd/test/tools/kubernetes/internal/apiclient"
	"github.com/multiraftd/multiraftd/test/tools/kubernetes/internal/network"
	"github.com/multiraftd/multiraftd/test/tools/kubernetes/internal/storage"
)

// Kubelet runs the pods of all machines.
type Kubelet struct {
	api     *apiclient.Client
	storage *storage.Provisioner
	dir     string
	images  map[string]string

	mu       sync.Mutex
	machines map[string]string // IP addresses, by machine name
	pods     map[types.UID]*podWorker
}

// Start runs scheduled pods under dir, and serves the kubelet's API. images maps the name of each
// image to a directory with its files, which must be on the same file system as dir.
func Start(api *apiclient.Client, disks *storage.Provisioner, dir string, images map[string]string) (*Kubelet, error) {
	k := &Kubelet{
		api:      api,
		storage:  disks,
		dir:      dir,
		images:   images,
		machines: map[string]string{},
		pods:     map[types.UID]*podWorker{},
	}

	if err := k.startServer(); err != nil {
		return nil, err
	}
	return k, apiclient.Reconcile("kubelet", k.sync, api.Pods.Informer())
}

// LogDir returns the directory with the logs of all containers that ever ran in a namespace.
func (k *Kubelet) LogDir(namespace string) string {
	return filepath.Join(k.dir, "logs", namespace)
}

// AddMachine registers a ready Node.
func (k *Kubelet) AddMachine(name string, labels map[string]string) error {
	ip := network.NewMachineIP()
	k.mu.Lock()
	k.machines[name] = ip
	k.mu.Unlock()

	capacity := corev1.ResourceList{
		corev1.ResourceCPU:              resource.MustParse("8"),
		corev1.ResourceMemory:           resource.MustParse("32Gi"),
		corev1.ResourceEphemeralStorage: resource.MustParse("100Gi"),
		corev1.ResourcePods:             resource.MustParse("110"),
	}
	node := corev1.Node{Status: corev1.NodeStatus{
		Capacity:        capacity,
		Allocatable:     capacity,
		Conditions:      []corev1.NodeCondition{{Type: corev1.NodeReady, Status: corev1.ConditionTrue}},
		Addresses:       []corev1.NodeAddress{{Type: corev1.NodeInternalIP, Address: ip}},
		DaemonEndpoints: corev1.NodeDaemonEndpoints{KubeletEndpoint: corev1.DaemonEndpoint{Port: serverPort}},
	}}
	node.Name = name
	node.Labels = map[string]string{corev1.LabelHostname: name, corev1.LabelOSStable: "linux"}
	maps.Copy(node.Labels, labels)

	_, err := k.api.Create("/api/v1/nodes", node)
	return err
}

// PowerOff disconnects the pods of the machines, kills their containers and deletes the pods. The
// caller must delete the Nodes first. Kubernetes would then delete these pods within a minute.
func (k *Kubelet) PowerOff(machines ...string) error {
	k.mu.Lock()
	maps.DeleteFunc(k.machines, func(name, _ string) bool { return slices.Contains(machines, name) })
	workers := slices.Collect(maps.Values(k.pods))
	k.mu.Unlock()

	var errs []error
	for _, w := range workers {
		if slices.Contains(machines, w.pod.Spec.NodeName) {
			errs = append(errs, w.powerOff())
		}
	}
	return errors.Join(append(errs, k.sync())...)
}

// Kill sends SIGKILL to the running containers of a pod, and waits until its status shows that.
func (k *Kubelet) Kill(namespace, pod string) error {
	w, err := k.findPod(namespace, pod)
	if err != nil {
		return err
	}

	killed := false
	for _, c := range w.containers {
		if p := c.running(); p != nil {
			p.signal(syscall.SIGKILL)
			for c.running() == p {
				time.Sleep(10 * time.Millisecond)
			}
			killed = true
		}
	}
	if !killed {
		return fmt.Errorf("pod %s has no running container", pod)
	}

	w.report(func() {})
	return nil
}

func (k *Kubelet) findPod(namespace, name string) (*podWorker, error) {
	k.mu.Lock()
	defer k.mu.Unlock()

	pod, ok := k.api.Pods.Get(namespace, name)
	if !ok || k.pods[pod.UID] == nil {
		return nil, fmt.Errorf("pod %s/%s is not on any machine", namespace, name)
	}
	return k.pods[pod.UID], nil
}

func (k *Kubelet) sync() error {
	var errs []error
	for _, pod := range k.syncWorkers() {
		errs = append(errs, k.deletePod(pod))
	}
	return errors.Join(errs...)
}

// syncWorkers starts and stops the pods' workers. It returns the pods whose machine is gone.
func (k *Kubelet) syncWorkers() (orphans []*corev1.Pod) {
	k.mu.Lock()
	defer k.mu.Unlock()

	present := map[types.UID]bool{}
	for _, pod := range k.api.Pods.List() {
		present[pod.UID] = true
		hostIP, machineExists := k.machines[pod.Spec.NodeName]
		if !machineExists {
			// A pod that was deleted without a grace period only waits for its finalizers.
			if grace := pod.DeletionGracePeriodSeconds; pod.Spec.NodeName != "" && (grace == nil || *grace > 0) {
				orphans = append(orphans, pod)
			}
			continue
		}

		w := k.pods[pod.UID]
		if w == nil {
			w = newPodWorker(k, pod, hostIP)
			k.pods[pod.UID] = w
			go w.run()
		}
		w.update(pod)
	}

	for uid, w := range k.pods {
		if !present[uid] {
			w.abandon()
			delete(k.pods, uid)
		}
	}
	return orphans
}

// deletePod removes a pod from the API server. It succeeds if the pod is gone or was replaced.
func (k *Kubelet) deletePod(pod *corev1.Pod) error {
	err := k.api.Delete(apiclient.Path(pod.Namespace, "pods", pod.Name), pod.UID)
	if apierrors.IsNotFound(err) || apierrors.IsConflict(err) {
		return nil
	}
	return err
}
