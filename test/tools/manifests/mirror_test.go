package manifests

import (
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/labels"
)

const enableMirrorFlag = "--set=mirror.enabled=true,mirror.existingSecret=old,mirror.extraArgs={--rate=20MB}"

func TestChartRendersMirror(t *testing.T) {
	c := renderChart(t, "log", chartDir, "--values", valuesDir+"/secure.yaml", enableMirrorFlag)
	spec := c.deployments[0].Spec
	if *spec.Replicas != 1 || !parseSelector(t, spec.Selector).Matches(labels.Set(spec.Template.Labels)) {
		t.Errorf("Deployment = %v, want one replica that its selector matches", spec)
	}

	copier := spec.Template.Spec.Containers[0]
	if got, want := strings.Join(copier.Args, " "),
		"mirror run --source=/source/source.properties --rate=20MB"; got != want {
		t.Errorf("args = %s, want %s", got, want)
	}
	if got := copier.Resources.Limits.Memory().String(); got != "1Gi" {
		t.Errorf("memory limit = %s, want 1Gi", got)
	}

	for name, value := range map[string]string{
		"GOMEMLIMIT":              "512MiB",
		"MULTIRAFT_TLS_CA":        "/tls/ca.crt",
		"MULTIRAFT_PASSWORD_FILE": "/admin/password",
	} {
		if !slices.Contains(copier.Env, corev1.EnvVar{Name: name, Value: value}) {
			t.Errorf("env = %v, want %s=%s", copier.Env, name, value)
		}
	}
}

func TestChartStopsMirrorForRecovery(t *testing.T) {
	c := renderChart(t, "log", chartDir, enableMirrorFlag, "--set=recovery.pods={1}")
	if got := *c.deployments[0].Spec.Replicas; got != 0 {
		t.Errorf("replicas = %d, want 0", got)
	}
}

func TestChartMirrorNeedsSecret(t *testing.T) {
	_, err := runHelm(t, "template", "log", chartDir, "--set=mirror.enabled=true")
	if err == nil || !strings.Contains(err.Error(), "needs mirror.existingSecret") {
		t.Errorf("error = %v, want one that names mirror.existingSecret", err)
	}
}
