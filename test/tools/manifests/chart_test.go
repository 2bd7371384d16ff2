package manifests

import (
	"bytes"
	"cmp"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/yaml"
)

const (
	chartDir  = "../../../deploy/helm/multiraftd"
	valuesDir = "../../deploy/manifests/testdata"
	// oldestKubernetesFlag is the flag that selects the oldest version that the chart supports.
	oldestKubernetesFlag = "--kube-version=1.32.0"
)

var update = flag.Bool("update", false, "regenerate deploy/kubernetes from the chart")

func runHelm(t *testing.T, args ...string) ([]byte, error) {
	var stderr bytes.Buffer
	cmd := exec.CommandContext(t.Context(), cmp.Or(os.Getenv("HELM"), "helm"), append(args, oldestKubernetesFlag)...)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("helm %v: %w: %s%s", args, err, out, &stderr)
	}
	return out, err
}

// renderChart runs "helm template", validates the resulting Kubernetes objects and returns them.
func renderChart(t *testing.T, args ...string) *manifestObjects {
	t.Helper()
	text, err := runHelm(t, append([]string{"template"}, args...)...)
	must(t, err)
	c := new(manifestObjects)
	c.decodeDocuments(t, text)
	c.check(t)
	return c
}

func TestManifestsMatchChart(t *testing.T) {
	text, err := runHelm(t, "template", "multiraftd", chartDir)
	must(t, err)
	files := map[string]string{}
	for _, doc := range strings.Split(string(text), "---\n# Source: multiraftd/templates/")[1:] {
		name, body, _ := strings.Cut(doc, "\n")
		separator := "---\n"
		if files[name] == "" {
			separator = "# Generated from deploy/helm/multiraftd by `make gen-kubernetes`.\n"
		}
		files[name] += separator + strings.TrimSpace(body) + "\n"
	}

	for name, want := range files {
		path := filepath.Join(kubernetesDir, name)
		if *update {
			must(t, os.WriteFile(path, []byte(want), 0o644))
		}
		if got, err := os.ReadFile(path); err != nil || string(got) != want {
			t.Errorf("deploy/kubernetes/%s differs from the chart (%v); run make gen-kubernetes", name, err)
		}
	}

	entries, err := os.ReadDir(kubernetesDir)
	must(t, err)
	for _, e := range entries {
		if files[e.Name()] == "" && e.Name() != "kustomization.yaml" {
			t.Errorf("the chart does not generate deploy/kubernetes/%s; delete the file", e.Name())
		}
	}
}

func TestChartIsValidForEachSetOfValues(t *testing.T) {
	files, err := filepath.Glob(valuesDir + "/*.yaml")
	if err != nil || len(files) == 0 {
		t.Fatalf("found no values files in %s (error: %v)", valuesDir, err)
	}

	for _, file := range append(files, chartDir+"/values.yaml") {
		t.Run(filepath.Base(file), func(t *testing.T) {
			_, err := runHelm(t, "lint", "--strict", chartDir, "--values", file)
			must(t, err)
			// 53 characters are the longest release name that Helm accepts.
			renderChart(t, strings.Repeat("a", 53), chartDir, "--values", file)
		})
	}
}

func TestChartRendersOptionalObjects(t *testing.T) {
	c := renderChart(t, "log", chartDir, "--values", valuesDir+"/secure.yaml")
	if len(c.jobs) != 1 || len(c.cronJobs) != 1 || len(c.serviceMonitors) != 1 {
		t.Fatalf("secure.yaml rendered %d Jobs, %d CronJobs and %d ServiceMonitors, want 1 each",
			len(c.jobs), len(c.cronJobs), len(c.serviceMonitors))
	}

	spread := c.statefulSets[0].Spec.Template.Spec.TopologySpreadConstraints[0]
	if spread.WhenUnsatisfiable != corev1.DoNotSchedule {
		t.Errorf("topology spread constraint with zones.required = %+v, want DoNotSchedule", spread)
	}

	same := renderChart(t, "log", chartDir, "--values", valuesDir+"/secure.yaml")
	changed := renderChart(t, "log", chartDir, "--values", valuesDir+"/secure.yaml", "--set=topics[0].name=other")
	if name := c.jobs[0].Name; name != same.jobs[0].Name || name == changed.jobs[0].Name {
		t.Errorf(
			"Job %s is named %s with the same values and %s with another topic, "+
				"want a new name only for the latter", name, same.jobs[0].Name, changed.jobs[0].Name)
	}

	c = renderChart(t, "log", chartDir, "--values", valuesDir+"/customized.yaml")
	if len(c.services) != 4 || c.services[1].Spec.Ports[0].NodePort != 30002 {
		t.Errorf("customized.yaml rendered the Services %v, want 4, the second with node port 30002", c.services)
	}

	var settings map[string]any
	must(t, yaml.UnmarshalStrict([]byte(c.configMaps[0].Data["no-2.yaml"]), &settings))
	if settings["oauth-issuer"] != "a\n---\nb: c" ||
		settings["advertise-kafka"] != "no-2.no-peers.default.svc:9092,192.0.2.1:30002" {
		t.Errorf("settings of pod 2 = %v, want the multi-line oauth-issuer intact, and its internal and external "+
			"address in advertise-kafka", settings)
	}
}

// Changing a node setting in the chart's values must restart the pods. Adding pods must not restart
// the existing ones.
func TestChartRestartsPodsOnlyWhenNeeded(t *testing.T) {
	podTemplate := func(value string) string {
		return renderChart(t, "log", chartDir, "--set", value).statefulSets[0].Spec.Template.String()
	}
	before := podTemplate("nodes=3")
	if podTemplate("nodes=6") != before {
		t.Error("scaling from 3 to 6 nodes changed the pod template, want no pod restart")
	}
	if podTemplate("settings.replace-after=10m") == before {
		t.Error("changing a setting left the pod template unchanged, want a pod restart")
	}
}

func TestChartWorksAsSubchart(t *testing.T) {
	parent := t.TempDir()
	must(t, os.CopyFS(filepath.Join(parent, "charts", "multiraftd"), os.DirFS(chartDir)))
	must(t, os.WriteFile(filepath.Join(parent, "Chart.yaml"), []byte(`
{apiVersion: v2, name: shop, version: 1.0.0, dependencies: [{name: multiraftd, alias: kafka, version: "*", condition: kafka.enabled}]}`), 0o644))
	must(t, os.WriteFile(filepath.Join(parent, "values.yaml"),
		[]byte("{global: {team: shop}, kafka: {enabled: true, nodes: 1, topics: [{name: orders}]}}"), 0o644))

	set := renderChart(t, "shop", parent).statefulSets[0]
	if got := flagValue(set, "--bootstrap"); *set.Spec.Replicas != 1 || got != "1=shop-kafka-1.shop-kafka-peers:7080" {
		t.Errorf("subchart rendered %d pods with --bootstrap=%s, want 1 with 1=shop-kafka-1.shop-kafka-peers:7080",
			*set.Spec.Replicas, got)
	}
}

func TestChartRejectsInvalidValues(t *testing.T) {
	const (
		schemaError = "don't meet the specifications of the schema"
		oneAddress  = "external.enabled=true,external.addresses[0].host=a,external.addresses[0].port=9094"
	)

	for values, want := range map[string]string{
		"nodes=0":                         schemaError,
		"nodes=three":                     schemaError,
		"replicas=3":                      schemaError,
		"tls.secret=a":                    schemaError,
		"settings.data-dir=/tmp":          schemaError,
		"storage.size=50":                 schemaError,
		"fullnameOverride=Not_DNS":        schemaError,
		"topics[0].name=a b":              schemaError,
		"auth.users[0].name=a":            schemaError,
		`auth.admin.name=a\,User:b`:       schemaError,
		"external.addresses[0].host=a\"b": schemaError,

		"auth.enabled=true": "requires tls.existingSecret",
		"auth.users[0].name=a,auth.users[0].existingSecret=a": "requires auth.enabled",
		"backup.enabled=true":                   "exactly one of",
		"topics[0].name=a,topics[0].replicas=4": "more replicas",
		oneAddress:                              "one address for each",
		oneAddress + ",nodes=1":                 "without TLS",
		oneAddress + ",kafka.enabled=false":     "requires kafka.enabled",
		oneAddress + ",nodes=2,external.addresses[1].host=a,external.addresses[1].port=9094": "twice",
	} {
		_, err := runHelm(t, "template", "log", chartDir, "--set", values)
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("helm template --set %s = %v, want an error containing %q", values, err, want)
		}
	}
}
