package packages

import (
	"path/filepath"
	"strings"
	"testing"
)

func TestRPMInstallAndErase(t *testing.T) {
	file := distFile(t, "*_linux_amd64.rpm")
	root := t.TempDir()
	if said := mustRunCommand(t, "rpm", "-qp", "--qf", "%{NAME} %{ARCH} %{LICENSE}",
		file); said != "multiraftd x86_64 Apache-2.0" {
		t.Errorf("RPM name, architecture and license = %q, want \"multiraftd x86_64 Apache-2.0\"", said)
	}

	settings := mustRunCommand(t, "rpm", "-qpc", file)
	if strings.TrimSpace(settings) != "/etc/multiraftd/multiraftd.yaml" {
		t.Errorf("RPM config files = %q, want /etc/multiraftd/multiraftd.yaml", settings)
	}

	// Skip the install scripts, which need an RPM-based distribution.
	mustRunCommand(t, "rpm", "--root", root, "--nodeps", "--noscripts", "--ignorearch", "-i", file)
	said := mustRunCommand(t, filepath.Join(root, "usr/bin/multiraftd"), "version")
	if !strings.HasPrefix(said, "multiraftd ") {
		t.Errorf("got version output %q, want the program name first", said)
	}

	mustRunCommand(t, "rpm", "--root", root, "--noscripts", "-e", "multiraftd")
	if fileExists(filepath.Join(root, "usr/bin/multiraftd")) {
		t.Error("/usr/bin/multiraftd still exists after rpm -e")
	}
}
