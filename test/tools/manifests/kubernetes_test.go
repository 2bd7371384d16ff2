package manifests

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	certmanagerv1 "github.com/cert-manager/cert-manager/pkg/apis/certmanager/v1"
	monitoringv1 "github.com/prometheus-operator/prometheus-operator/pkg/apis/monitoring/v1"
	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	policyv1 "k8s.io/api/policy/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/util/intstr"
	"k8s.io/apimachinery/pkg/util/validation"
	k8syaml "k8s.io/apimachinery/pkg/util/yaml"
	"sigs.k8s.io/json"
	"sigs.k8s.io/yaml"
)

const kubernetesDir = "../../../deploy/kubernetes"

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// manifestObjects holds the Kubernetes objects in the manifests.
type manifestObjects struct {
	statefulSets      []*appsv1.StatefulSet
	deployments       []*appsv1.Deployment
	services          []*corev1.Service
	configMaps        []*corev1.ConfigMap
	disruptionBudgets []*policyv1.PodDisruptionBudget
	networkPolicies   []*networkingv1.NetworkPolicy
	jobs              []*batchv1.Job
	cronJobs          []*batchv1.CronJob
	serviceMonitors   []*monitoringv1.ServiceMonitor
	pods              []*corev1.Pod
}

// decodeObject decodes one object into c. It rejects unknown and duplicate fields.
func (c *manifestObjects) decodeObject(doc []byte) error {
	var kind metav1.PartialObjectMetadata
	if err := yaml.Unmarshal(doc, &kind); err != nil {
		return err
	}

	checkName := validation.IsDNS1035Label
	if strings.HasPrefix(kind.Kind, "ClusterRole") {
		checkName = validation.IsDNS1123Subdomain
	}
	if problems := checkName(kind.Name); len(problems) > 0 {
		return fmt.Errorf("%s %q: %v", kind.Kind, kind.Name, problems)
	}

	switch kind.APIVersion + " " + kind.Kind {
	case "apps/v1 StatefulSet":
		return decodeAndAppend(doc, &c.statefulSets)
	case "apps/v1 Deployment":
		return decodeAndAppend(doc, &c.deployments)
	case "v1 Service":
		return decodeAndAppend(doc, &c.services)
	case "v1 ConfigMap":
		return decodeAndAppend(doc, &c.configMaps)
	case "policy/v1 PodDisruptionBudget":
		return decodeAndAppend(doc, &c.disruptionBudgets)
	case "networking.k8s.io/v1 NetworkPolicy":
		return decodeAndAppend(doc, &c.networkPolicies)
	case "batch/v1 Job":
		return decodeAndAppend(doc, &c.jobs)
	case "batch/v1 CronJob":
		return decodeAndAppend(doc, &c.cronJobs)
	case "monitoring.coreos.com/v1 ServiceMonitor":
		return decodeAndAppend(doc, &c.serviceMonitors)
	case "v1 Pod":
		return decodeAndAppend(doc, &c.pods)
	case "v1 ServiceAccount":
		return decodeAndAppend(doc, new([]*corev1.ServiceAccount))
	case "rbac.authorization.k8s.io/v1 Role":
		return decodeAndAppend(doc, new([]*rbacv1.Role))
	case "rbac.authorization.k8s.io/v1 RoleBinding":
		return decodeAndAppend(doc, new([]*rbacv1.RoleBinding))
	case "rbac.authorization.k8s.io/v1 ClusterRole":
		return decodeAndAppend(doc, new([]*rbacv1.ClusterRole))
	case "rbac.authorization.k8s.io/v1 ClusterRoleBinding":
		return decodeAndAppend(doc, new([]*rbacv1.ClusterRoleBinding))
	case "cert-manager.io/v1 Certificate":
		return decodeAndAppend(doc, new([]*certmanagerv1.Certificate))
	case "cert-manager.io/v1 Issuer":
		return decodeAndAppend(doc, new([]*certmanagerv1.Issuer))
	}

	return fmt.Errorf("no type for %+v", kind.TypeMeta)
}

// decodeAndAppend decodes one Kubernetes object and appends it to all. It is as strict as the API
// server: field names are case-sensitive, and a number or boolean is not converted to a string.
func decodeAndAppend[T any](doc []byte, all *[]*T) error {
	v := new(T)
	*all = append(*all, v)
	text, err := yaml.YAMLToJSONStrict(doc)
	if err != nil {
		return err
	}
	strictErrs, err := json.UnmarshalStrict(text, v)
	return errors.Join(append(strictErrs, err)...)
}

// decodeDocuments decodes a stream of YAML documents into c.
func (c *manifestObjects) decodeDocuments(t *testing.T, text []byte) {
	t.Helper()
	for docs := k8syaml.NewYAMLReader(bufio.NewReader(bytes.NewReader(text))); ; {
		doc, err := docs.Read()
		if errors.Is(err, io.EOF) {
			return
		}
		must(t, err)
		if err := c.decodeObject(doc); err != nil {
			t.Fatalf("decoding a manifest failed: %v\n%s", err, doc)
		}
	}
}

func loadManifests(t *testing.T) *manifestObjects {
	t.Helper()
	var list struct {
		APIVersion string   `json:"apiVersion"`
		Kind       string   `json:"kind"`
		Resources  []string `json:"resources"`
	}

	text, err := os.ReadFile(filepath.Join(kubernetesDir, "kustomization.yaml"))
	must(t, err)
	must(t, yaml.UnmarshalStrict(text, &list))
	files, err := filepath.Glob(filepath.Join(kubernetesDir, "*.yaml"))
	must(t, err)
	if len(files) != len(list.Resources)+1 {
		t.Errorf("kustomization.yaml lists %v, want all of %v except itself", list.Resources, files)
	}

	c := &manifestObjects{}
	for _, file := range list.Resources {
		text, err := os.ReadFile(filepath.Join(kubernetesDir, file))
		must(t, err)
		c.decodeDocuments(t, text)
	}

	if len(c.statefulSets) != 1 || len(c.services) != 2 || len(c.disruptionBudgets) != 1 || len(c.networkPolicies) != 1 {
		t.Fatalf("manifests = %+v, want 1 StatefulSet, 2 Services, 1 PodDisruptionBudget and 1 NetworkPolicy", c)
	}

	return c
}

func TestManifestsMatchKubernetesSchema(t *testing.T) {
	loadManifests(t).check(t)
	for _, spec := range []string{"{selektor: {a: b}}", "{Selector: {a: b}}", "{selector: {a: 1}}"} {
		err := new(manifestObjects).decodeObject([]byte(
			"apiVersion: v1\nkind: Service\nmetadata: {name: a}\nspec: " + spec))
		if err == nil {
			t.Errorf("the invalid spec %s was accepted", spec)
		}
	}
}

// Kubernetes rejects changes to some fields of a StatefulSet, such as its selector and volume claim
// templates. Those fields must keep the values of the first release.
func TestManifestsKeepImmutableFields(t *testing.T) {
	set := loadManifests(t).statefulSets[0]
	want := appsv1.StatefulSetSpec{}
	must(t, yaml.UnmarshalStrict([]byte(`
serviceName: multiraftd-peers
podManagementPolicy: Parallel
selector: {matchLabels: {app.kubernetes.io/name: multiraftd, app.kubernetes.io/component: founder}}
volumeClaimTemplates:
  - apiVersion: v1 # The API server adds this field and the next one if they are missing.
    kind: PersistentVolumeClaim
    metadata: {name: data}
    spec: {accessModes: [ReadWriteOncePod], resources: {requests: {storage: 50Gi}}}
`), &want))

	got := appsv1.StatefulSetSpec{
		ServiceName:          set.Spec.ServiceName,
		PodManagementPolicy:  set.Spec.PodManagementPolicy,
		Selector:             set.Spec.Selector,
		VolumeClaimTemplates: set.Spec.VolumeClaimTemplates,
	}
	if set.Name != "multiraftd" || set.Spec.Ordinals.Start != 1 || !reflect.DeepEqual(got, want) {
		t.Errorf("StatefulSet %s has first ordinal %d and immutable fields %+v, want multiraftd, 1 and %+v",
			set.Name, set.Spec.Ordinals.Start, got, want)
	}
}

// checkSelectorMatchesPods fails the test unless the selector matches the pods of the StatefulSet.
func checkSelectorMatchesPods(t *testing.T, s labels.Selector, set *appsv1.StatefulSet) {
	t.Helper()
	if s.Empty() || !s.Matches(labels.Set(set.Spec.Template.Labels)) {
		t.Errorf("selector %q is empty or does not match the pods of %s", s, set.Name)
	}
}

func parseSelector(t *testing.T, s *metav1.LabelSelector) labels.Selector {
	t.Helper()
	sel, err := metav1.LabelSelectorAsSelector(s)
	must(t, err)
	return sel
}

// check verifies that the Kubernetes objects refer only to objects that exist, and that a rolling
// update of the pods is safe.
func (c *manifestObjects) check(t *testing.T) {
	t.Helper()
	// The nodes must be in one StatefulSet, because Kubernetes would restart the pods of several
	// StatefulSets at the same time.
	if len(c.statefulSets) != 1 {
		t.Fatalf("manifests have %d StatefulSets, want 1", len(c.statefulSets))
	}

	set := c.statefulSets[0]
	checkSelectorMatchesPods(t, parseSelector(t, set.Spec.Selector), set)
	checkSelectorMatchesPods(t, parseSelector(t, c.disruptionBudgets[0].Spec.Selector), set)
	c.checkNetwork(t, set)
	c.checkConfigMaps(t, set)
	c.checkShutdown(t, set)
	checkPod(t, set.Spec.Template.Spec, "data")

	jobPods := []corev1.PodTemplateSpec{}
	for _, job := range c.jobs {
		jobPods = append(jobPods, job.Spec.Template)
	}

	for _, job := range c.cronJobs {
		jobPods = append(jobPods, job.Spec.JobTemplate.Spec.Template)
	}

	for _, d := range c.deployments {
		jobPods = append(jobPods, d.Spec.Template)
	}

	for _, pod := range c.pods {
		jobPods = append(jobPods, corev1.PodTemplateSpec{ObjectMeta: pod.ObjectMeta, Spec: pod.Spec})
	}

	for _, pod := range jobPods {
		checkPod(t, pod.Spec)
		if parseSelector(t, c.disruptionBudgets[0].Spec.Selector).Matches(labels.Set(pod.Labels)) {
			t.Errorf("the PodDisruptionBudget selects a Job's pod with labels %v, want only node pods", pod.Labels)
		}
	}
}

func (c *manifestObjects) checkNetwork(t *testing.T, set *appsv1.StatefulSet) {
	t.Helper()
	i := slices.IndexFunc(c.services, func(s *corev1.Service) bool { return s.Name == set.Spec.ServiceName })
	if i < 0 || c.services[i].Spec.ClusterIP != corev1.ClusterIPNone || !c.services[i].Spec.PublishNotReadyAddresses {
		t.Fatalf("Service %s is not headless, or hides nodes that are not ready yet", set.Spec.ServiceName)
	}

	container := set.Spec.Template.Spec.Containers[0]
	ports := map[string]bool{}
	for _, p := range container.Ports {
		ports[p.Name] = true
	}

	for _, s := range c.services {
		selector := maps.Clone(s.Spec.Selector)
		if pod, ok := selector[appsv1.StatefulSetPodNameLabel]; ok && s.Name != pod+"-external" {
			t.Errorf("Service %s selects pod %s, want it to be named %s-external", s.Name, pod, pod)
		}

		delete(selector, appsv1.StatefulSetPodNameLabel)
		checkSelectorMatchesPods(t, labels.SelectorFromSet(selector), set)
		for _, p := range s.Spec.Ports {
			checkNamedPortExists(t, ports, p.TargetPort)
		}

		for _, m := range c.serviceMonitors {
			if parseSelector(t, &m.Spec.Selector).Matches(labels.Set(s.Labels)) != (s == c.services[i]) {
				t.Errorf("Service %s: the ServiceMonitor must select exactly the headless Service", s.Name)
			}
		}
	}

	for _, policy := range c.networkPolicies {
		checkSelectorMatchesPods(t, parseSelector(t, &policy.Spec.PodSelector), set)
		allowed := map[string]bool{}
		for _, rule := range policy.Spec.Ingress {
			for _, p := range rule.Ports {
				allowed[p.Port.StrVal] = true
			}
		}

		if !maps.Equal(allowed, ports) {
			t.Errorf("the NetworkPolicy allows %v, but the ports are %v", allowed, ports)
		}
	}

	checkNamedPortExists(t, ports, container.LivenessProbe.HTTPGet.Port)
	checkNamedPortExists(t, ports, container.ReadinessProbe.HTTPGet.Port)
}

func checkNamedPortExists(t *testing.T, ports map[string]bool, p intstr.IntOrString) {
	t.Helper()
	if !ports[p.StrVal] {
		t.Errorf("no container has a port named %q", p.String())
	}
}

// flagValue returns the value of a command-line flag of the StatefulSet's first container.
func flagValue(set *appsv1.StatefulSet, flag string) string {
	for _, arg := range set.Spec.Template.Spec.Containers[0].Args {
		if value, ok := strings.CutPrefix(arg, flag+"="); ok {
			return value
		}
	}
	return ""
}

// checkConfigMaps verifies that only Jobs read the release's ConfigMaps. A node that read one would
// get the settings of a later revision when its container restarts.
func (c *manifestObjects) checkConfigMaps(t *testing.T, set *appsv1.StatefulSet) {
	t.Helper()
	isRendered := func(v corev1.Volume) bool {
		return v.ConfigMap != nil &&
			slices.ContainsFunc(c.configMaps, func(m *corev1.ConfigMap) bool { return m.Name == v.ConfigMap.Name })
	}
	if slices.ContainsFunc(set.Spec.Template.Spec.Volumes, isRendered) {
		t.Errorf("the nodes mount the volumes %v, want no ConfigMap of the release", set.Spec.Template.Spec.Volumes)
	}

	for _, job := range c.jobs {
		for _, v := range job.Spec.Template.Spec.Volumes {
			if v.ConfigMap != nil && !isRendered(v) {
				t.Errorf("Job %s mounts the undefined ConfigMap %s", job.Name, v.ConfigMap.Name)
			}
		}
	}
}

func (c *manifestObjects) checkShutdown(t *testing.T, set *appsv1.StatefulSet) {
	t.Helper()
	pod := set.Spec.Template.Spec
	wait, err := time.ParseDuration(flagValue(set, "--shutdown-wait"))
	must(t, err)

	// The pod's grace period must cover the preStop sleep, --shutdown-wait, and the 30 further
	// seconds that docs/configuration.md asks for.
	grace := *pod.TerminationGracePeriodSeconds
	if grace < pod.Containers[0].Lifecycle.PreStop.Sleep.Seconds+int64(wait.Seconds())+30 {
		t.Errorf("terminationGracePeriodSeconds = %d, want at least the preStop sleep + --shutdown-wait (%v) + 30 s",
			grace, wait)
	}

	r := set.Spec.PersistentVolumeClaimRetentionPolicy
	if r.WhenDeleted != appsv1.RetainPersistentVolumeClaimRetentionPolicyType ||
		r.WhenScaled != appsv1.RetainPersistentVolumeClaimRetentionPolicyType {
		t.Errorf("PVC retention policy = %+v, want Retain when deleted and when scaled", r)
	}
	if u := c.disruptionBudgets[0].Spec.MaxUnavailable; u.IntValue() != 1 {
		t.Errorf("PodDisruptionBudget maxUnavailable = %v, want 1", u)
	}
}

// checkPod verifies a pod's security settings. It also verifies that each volume mount refers to a
// volume of the pod or to one of the given persistent volume claims.
func checkPod(t *testing.T, pod corev1.PodSpec, claims ...string) {
	t.Helper()
	for _, container := range slices.Concat(pod.InitContainers, pod.Containers) {
		own := container.SecurityContext
		if !*pod.SecurityContext.RunAsNonRoot || *own.AllowPrivilegeEscalation || !*own.ReadOnlyRootFilesystem ||
			!slices.Equal(own.Capabilities.Drop, []corev1.Capability{"ALL"}) || *pod.AutomountServiceAccountToken {
			t.Errorf("container %s has security contexts %+v and %+v, want non-root, no privilege escalation, "+
				"a read-only root, no capabilities and no service account token",
				container.Name, pod.SecurityContext, own)
		}

		if container.Resources.Limits.Memory().IsZero() {
			t.Errorf("container %s has no memory limit, which a namespace with a quota requires", container.Name)
		}

		for _, m := range container.VolumeMounts {
			if !slices.Contains(claims, m.Name) &&
				!slices.ContainsFunc(pod.Volumes, func(v corev1.Volume) bool { return v.Name == m.Name }) {
				t.Errorf("container %s mounts the undefined volume %s", container.Name, m.Name)
			}
		}
	}
}
