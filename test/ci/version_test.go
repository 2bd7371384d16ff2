package ci

import (
	"os/exec"
	"path/filepath"
	"testing"
)

func TestVersionsSortInCommitOrder(t *testing.T) {
	c := newCheckout(t, "")
	c.write("tools/version", readFile(t, filepath.Join(projectRoot, "tools/version")))
	c.write("cmd/internal/buildinfo/version.go", "const release = \"0.5.0\"\n")
	const commit = "git add . && git -c user.name=a -c user.email=a@example.com commit -qm a --allow-empty"

	// The packages of the releases up to 0.4.0 have a version of this form.
	c.write("bin/versions", "0~20991231235959.ffffffffffff\n")
	const record = " && tools/version | tee -a bin/versions"
	c.want("git tag v0.4.0 && "+commit+record, 0, `0\.5\.0~\d{14}\.[0-9a-f]{12}$`)
	c.want("git tag v0.5.0"+record, 0, `0\.5\.0$`)
	c.want(commit+record, 0, `0\.5\.0\+1\.g[0-9a-f]{12}$`)
	c.want("touch new.go"+record, 0, `0\.5\.0\+1.*\.dirty$`)
	c.want("rm -rf .git && tools/version", 0, `0\.5\.0~devel$`)

	if _, err := exec.LookPath("dpkg"); err != nil {
		t.Skip("comparing the versions needs dpkg")
	}
	c.want(`for v in $(<bin/versions); do dpkg --compare-versions "$last" lt $v || exit; last=$v; done`, 0)
}
