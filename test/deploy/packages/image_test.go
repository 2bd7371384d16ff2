package packages

import (
	"encoding/json"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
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

func TestImagePlatformsAndEntryPoint(t *testing.T) {
	dir := t.TempDir()
	root := t.TempDir()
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

	if len(platforms) != 2 || platforms["amd64"].Digest == "" || platforms["arm64"].Digest == "" {
		t.Fatalf("image platforms = %v, want amd64 and arm64", platforms)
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
		Config struct {
			User       string
			Entrypoint []string
		} `json:"config"`
	}
	must(t, json.Unmarshal(text, &run))

	line := append([]string{"--userspec=" + run.Config.User, root}, run.Config.Entrypoint...)
	if said := mustRunCommand(t, "chroot", append(line, "version")...); !strings.HasPrefix(said, "multiraftd ") {
		t.Errorf("got version output %q, want the program name first", said)
	}
}
