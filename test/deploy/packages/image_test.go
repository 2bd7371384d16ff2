package packages

import (
	"encoding/json"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"
)

// ociDescriptor refers to a blob in an OCI layout.
type ociDescriptor struct {
	Digest   string `json:"digest"`
	Platform struct {
		Architecture string `json:"architecture"`
	} `json:"platform"`
}

type ociIndexOrManifest struct {
	Manifests []ociDescriptor `json:"manifests"`
	Layers    []ociDescriptor `json:"layers"`
	Config    json.RawMessage
}

func readOCIIndexOrManifest(t *testing.T, file string) (c ociIndexOrManifest) {
	t.Helper()
	text, err := os.ReadFile(file)
	must(t, err)
	must(t, json.Unmarshal(text, &c))
	return c
}

// unpackedImage is the root directory of a container, with the image's configuration.
type unpackedImage struct {
	root                 string
	User                 string
	Env, Entrypoint, Cmd []string
	ExposedPorts         map[string]struct{}
	Healthcheck          struct{ Test []string }
}

// unpackImage unpacks the built image for this machine's architecture.
func unpackImage(t *testing.T) unpackedImage {
	t.Helper()
	dir := t.TempDir()
	root := t.TempDir()
	must(t, os.Chmod(root, 0o755))
	mustRunCommand(t, "tar", "-C", dir, "-xf", distFile(t, "*_oci.tar"))
	blob := func(d ociDescriptor) string {
		return filepath.Join(dir, "blobs", strings.Replace(d.Digest, ":", "/", 1))
	}
	top := readOCIIndexOrManifest(t, filepath.Join(dir, "index.json"))
	if len(top.Manifests) != 1 {
		t.Fatalf("OCI index lists %d images, want one for all platforms", len(top.Manifests))
	}

	platforms := map[string]ociDescriptor{}
	for _, d := range readOCIIndexOrManifest(t, blob(top.Manifests[0])).Manifests {
		platforms[d.Platform.Architecture] = d
	}

	want := []string{"amd64", "arm64"}
	if os.Getenv("DIST_PLATFORMS") == "linux/amd64" {
		want = want[:1]
	}
	if !slices.Equal(slices.Sorted(maps.Keys(platforms)), want) {
		t.Fatalf("image platforms = %v, want %v", platforms, want)
	}

	manifest := readOCIIndexOrManifest(t, blob(platforms[runtime.GOARCH]))
	for _, layer := range manifest.Layers {
		mustRunCommand(t, "tar", "-C", root, "-xzf", blob(layer))
	}

	var config ociDescriptor
	must(t, json.Unmarshal(manifest.Config, &config))
	text, err := os.ReadFile(blob(config))
	must(t, err)
	var run struct {
		Config unpackedImage `json:"config"`
	}
	must(t, json.Unmarshal(text, &run))

	run.Config.root = root
	return run.Config
}

// exchangeAvroOrder produces an Avro record with Confluent's Python client. It then checks that a
// new consumer group reads all items, which end with the new one.
func exchangeAvroOrder(t *testing.T, commandPrefix []string, brokers, registryAddr string, items ...string) {
	t.Helper()
	const script = `import sys, orders
brokers, registry, *items = sys.argv[1:]
cluster = orders.Cluster(brokers, registry)
orders.send_order(cluster, items[-1])
print(*sorted(o["item"] for o in orders.read_orders(cluster, items[-1], len(items))))`

	line := slices.Concat(commandPrefix,
		[]string{os.Getenv("TEST_DIST_PYTHON"), "-B", "-c", script, brokers, "http://" + registryAddr + "/registry"},
		items)
	cmd := exec.CommandContext(t.Context(), line[0], line[1:]...)
	cmd.Dir = "../../../examples/pytest"
	cmd.Env = []string{"PATH=" + os.Getenv("PATH")}
	cmd.Stderr = t.Output()

	out, err := cmd.Output()
	if want := slices.Sorted(slices.Values(items)); err != nil || !slices.Equal(strings.Fields(string(out)), want) {
		t.Fatalf("the client at %s read %q, %v, want %v", brokers, out, err, want)
	}
}

// The ports are mapped as by Testcontainers: to free ports, and to others after a restart.
func TestImageServesThroughMappedPorts(t *testing.T) {
	image := unpackImage(t)
	host := newContainerNetwork(t, "kafka").hosts["kafka"]
	publish := func(port string) string {
		if _, ok := image.ExposedPorts[port+"/tcp"]; !ok {
			t.Errorf("exposed ports = %v, want %s", image.ExposedPorts, port)
		}
		return host.publish("127.0.0.1:0", port)
	}

	c := host.run(image, nil, nil)
	c.awaitHealthy(image.Healthcheck.Test)
	kafkaAddr, httpAddr := publish("9092"), publish("7091")
	mustRunCommand(t, "curl", "-fsS", "--noproxy", "*", "-X", "PUT", "-d", kafkaAddr, httpAddr+"/dev/advertise-kafka")
	exchangeAvroOrder(t, nil, kafkaAddr, httpAddr, "tea")

	page := mustRunCommand(t, "curl", "-fsS", "--noproxy", "*", httpAddr+"/topic?name=orders")
	if !strings.Contains(page, "tea") {
		t.Errorf("the console's page of the topic lacks the record:\n%s", page)
	}
	if out, err := c.exec("/mrctl", "topic", "list"); err != nil || !strings.Contains(out, "orders") {
		t.Errorf("mrctl topic list in the container = %q, %v, want orders", out, err)
	}
	if out := mustRunCommand(t, filepath.Join(image.root, "mrctl"), "--addr", publish("7071"),
		"consume", "orders", "--from", "earliest"); !strings.Contains(out, "tea") {
		t.Errorf("mrctl consume through a mapped port = %q, want the record", out)
	}

	c.stop()
	if log := c.log(); !strings.Contains(log, "meant for development. It is open") || strings.Contains(log, "WARN") {
		t.Errorf("got this log, want no warning, and a notice that the node is open:\n%s", log)
	}

	must(t, os.WriteFile(filepath.Join(image.root, "topics.yaml"), []byte("topics: [{name: prices}]"), 0o644))
	kafkaAddr = publish("9092")
	c = host.run(image, []string{"MULTIRAFT_ADVERTISE_KAFKA=" + kafkaAddr, "MULTIRAFT_DEV_APPLY=/topics.yaml"}, nil)
	c.awaitHealthy(image.Healthcheck.Test)
	if _, err := c.exec("/mrctl", "topic", "describe", "prices"); err != nil {
		t.Errorf("the healthy container lacks the topic of its file: %v", err)
	}
	exchangeAvroOrder(t, nil, kafkaAddr, publish("7091"), "tea", "milk")
	c.stop()
}

// composeService holds the keys of a Compose service that the test carries out.
type composeService struct {
	Image          string
	Command, Ports []string
	Environment    map[string]string
	Profiles       []string
	Healthcheck    struct{ Test []string }
}

func TestComposeFilesServeHostAndContainers(t *testing.T) {
	for file, inside := range map[string][2]string{
		"compose.yaml": {"node1:9092", "node1:7090"}, "compose.dev.yaml": {"kafka:19092", "kafka:7091"},
	} {
		t.Run(file, func(t *testing.T) {
			distDir(t)
			var project struct{ Services map[string]composeService }
			text, err := os.ReadFile(filepath.Join("../../../deploy/docker", file))
			must(t, err)
			must(t, yaml.Unmarshal(text, &project))

			maps.DeleteFunc(project.Services, func(_ string, s composeService) bool {
				return s.Image != "multiraftd" || len(s.Profiles) > 0
			})
			network := newContainerNetwork(t, append(slices.Sorted(maps.Keys(project.Services)), "app")...)
			containers := map[*container][]string{}
			for name, s := range project.Services {
				c, check := runComposeService(t, network.hosts[name], s)
				containers[c] = check
			}

			for c, check := range containers {
				c.awaitHealthy(check)
			}
			exchangeAvroOrder(t, nil, "127.0.0.1:9092", "127.0.0.1:7091", "host")
			exchangeAvroOrder(t, network.hosts["app"].commandPrefix(), inside[0], inside[1], "host", "container")
			for c := range containers {
				c.stop()
			}
		})
	}
}

func runComposeService(t *testing.T, host *containerHost, s composeService) (c *container, healthCheck []string) {
	t.Helper()
	for _, published := range s.Ports {
		i := strings.LastIndex(published, ":")
		host.publish(published[:i], published[i+1:])
	}

	var env []string
	delete(s.Environment, "OTEL_EXPORTER_OTLP_ENDPOINT") // Jaeger is not running
	for name, value := range s.Environment {
		env = append(env, name+"="+value)
	}

	image := unpackImage(t)
	if s.Healthcheck.Test == nil {
		s.Healthcheck = image.Healthcheck
	}
	return host.run(image, env, s.Command), s.Healthcheck.Test
}
