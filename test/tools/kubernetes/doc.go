// Package kubernetes tests the Helm chart on a real Kubernetes control plane with simulated
// machines. `make test-kubernetes` runs it as root.
//
// A scenario is a parallel test. [Start] gives it a namespace with restricted Pod Security, and
// machines that only this namespace uses:
//
//	func TestRestart(t *testing.T) {
//		t.Parallel()
//		c := Start(t, 3)
//		c.Run("helm install multiraftd $CHART --set image.repository=$REPOSITORY --set-string image.tag=1 --wait")
//		c.Run("kubectl exec multiraftd-1 -- /mrctl topic create load --partitions 3 --replicas 3")
//
//		load := c.StartLoad(c.AdminLogin())
//		c.Kill("multiraftd-2")
//		c.Eventually("kubectl exec multiraftd-2 -- /mrctl cluster health")
//		load.Verify()
//	}
//
// If a scenario fails, it prints its pods, its events and the end of each container's log. With
// ARGS=-artifacts, the full logs are kept in bin/_artifacts. SHORT=1 selects only TestRollingUpgrade.
//
// Most scenarios take their commands and values from docs/kubernetes.md, and a full run fails if it
// has not used every code block of that page. A run has its own network, PID and mount namespaces,
// so it cannot reach another cluster. It needs micromamba and a full clone, but no container
// runtime.
//
// # Coverage
//
// These parts are real: etcd, the API server of Kubernetes 1.34 with admission and RBAC, the
// scheduler, the controllers, Helm 4.2, kubectl, and the binding of volumes. The binaries run as
// chrooted processes with the pod's user and a read-only root, each in its own network namespace.
//
// These are simulated: the kubelet, DNS, Services and load balancers, the provisioner of volumes,
// the deletion of a lost machine's pods, and Argo CD's check before a sync.
//
// These are not tested:
//
//   - other Kubernetes versions, and unreachable machines that return
//   - Helm 3, Argo CD, cert-manager and the Prometheus Operator
//   - building the image, CPU and memory limits, seccomp, and running as PID 1
//   - NetworkPolicy, DNS caching and cloud load balancers
//   - CSI drivers, attach delays and disk latency
//
// # Commands
//
// [Cluster.Run], [Cluster.Try], [Cluster.Eventually] and [Cluster.Background] run a bash command
// line in the repository's root. helm, kubectl and mrctl are in the PATH, and the scenario's
// namespace is the default. These variables are set:
//
//	NAMESPACE       the scenario's namespace
//	REPOSITORY      the image repository, [Repository]
//	CHART           the directory of the chart
//	PREVIOUS_CHART  the directory of the chart of the previous release
//	SCRATCH         an empty directory; see also [Cluster.WriteFile]
//
// # Images and volumes
//
// The tags 1, 2 and 3 of [Repository] hold the current build, and the tag "previous" holds the
// previous release. Any other image causes ImagePullBackOff.
//
// A volume of the default storage class, "local", is tied to one machine. Every machine can use a
// volume of the class "network". Both have their requested size and can be expanded.
//
// # Network
//
// The test process and its commands can reach pods and Services, and resolve names such as
// multiraftd.NAMESPACE.svc. Pods reach the test process at [HostIP]. All scenarios share the test
// process's ports and the node ports.
package kubernetes
