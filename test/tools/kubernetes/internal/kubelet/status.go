package kubelet

import (
	"fmt"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/multiraftd/multiraftd/test/tools/kubernetes/internal/apiclient"
)

// report calls change with w.mu held, and then sends the pod's status to the API server.
func (w *podWorker) report(change func()) {
	w.reportMu.Lock()
	defer w.reportMu.Unlock()

	w.mu.Lock()
	change()
	status := w.status()
	w.mu.Unlock()

	// The UID keeps the patch away from a later pod with the same name.
	patch := apiclient.Object{"metadata": apiclient.Object{"uid": w.pod.UID}, "status": status}
	path := apiclient.Path(w.pod.Namespace, "pods", w.pod.Name) + "/status"
	for !w.abandoned.isSet() {
		err := w.kubelet.api.Patch(path, patch)
		if err == nil {
			return
		}
		if sleep(w.abandoned, time.Second) {
			w.logf("reporting the status: %v", err)
		}
	}
}

// status derives the pod's status from its containers. The caller must hold w.mu.
func (w *podWorker) status() corev1.PodStatus {
	status := corev1.PodStatus{HostIP: w.hostIP, PodIP: w.podIP, StartTime: &w.startTime}
	initialized, started, ready, succeeded := true, true, true, true
	for _, c := range w.containers {
		exit := c.status.State.Terminated
		completed := exit != nil && exit.ExitCode == 0
		succeeded = succeeded && completed

		if c.isInit {
			initialized = initialized && completed
			status.InitContainerStatuses = append(status.InitContainerStatuses, c.status)
		} else {
			started = started && len(c.attempts) > 0
			ready = ready && c.status.Ready
			status.ContainerStatuses = append(status.ContainerStatuses, c.status)
		}
	}

	switch {
	case w.finished && succeeded:
		status.Phase = corev1.PodSucceeded
	case w.finished:
		status.Phase = corev1.PodFailed
	case started:
		status.Phase = corev1.PodRunning
	default:
		status.Phase = corev1.PodPending
	}

	status.Conditions = []corev1.PodCondition{
		w.condition(corev1.PodReadyToStartContainers, w.sandbox != nil),
		w.condition(corev1.PodInitialized, initialized),
		w.condition(corev1.ContainersReady, ready),
		w.condition(corev1.PodReady, ready),
	}
	return status
}

// condition returns a condition whose transition time is that of its last change.
func (w *podWorker) condition(kind corev1.PodConditionType, holds bool) corev1.PodCondition {
	status := corev1.ConditionFalse
	if holds {
		status = corev1.ConditionTrue
	}

	if w.conditions[kind].Status != status {
		w.conditions[kind] = corev1.PodCondition{Type: kind, Status: status, LastTransitionTime: metav1.Now()}
	}
	return w.conditions[kind]
}

// event records an Event for the pod, unless the pod already has the same one.
func (w *podWorker) event(kind, reason, message string) {
	w.mu.Lock()
	repeated := w.events[reason+message]
	w.events[reason+message] = true
	w.mu.Unlock()
	if repeated || w.abandoned.isSet() {
		return
	}

	pod := w.pod
	now := metav1.Now()
	_, err := w.kubelet.api.Create(apiclient.Path(pod.Namespace, "events", ""), corev1.Event{
		ObjectMeta: metav1.ObjectMeta{Name: fmt.Sprintf("%s.%x", pod.Name, now.UnixNano())},
		InvolvedObject: corev1.ObjectReference{
			APIVersion: "v1", Kind: "Pod", Namespace: pod.Namespace, Name: pod.Name, UID: pod.UID,
		},
		Type:           kind,
		Reason:         reason,
		Message:        message,
		Source:         corev1.EventSource{Component: "kubelet", Host: pod.Spec.NodeName},
		FirstTimestamp: now,
		LastTimestamp:  now,
		Count:          1,
	})
	if err != nil {
		w.logf("recording the event %q: %v", message, err)
	}
}
