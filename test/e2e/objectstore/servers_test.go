package objectstore

import (
	"crypto/rand"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/localcluster"
)

// servers runs the processes of an object store on loopback.
type servers struct {
	*testing.T
	dir      string
	basePort int
}

func newServers(t *testing.T, ports int) *servers {
	t.Helper()
	if os.Getenv("STORES_TEST_BIN") == "" {
		t.Skip("run make test-stores, which installs Ceph and MinIO")
	}

	base, err := localcluster.FreePorts(ports)
	testkit.Must(t, err)
	return &servers{T: t, dir: t.TempDir(), basePort: base}
}

func (s *servers) addr(i int) string { return fmt.Sprintf("127.0.0.1:%d", s.basePort+i) }

func (s *servers) command(args []string) *exec.Cmd {
	cmd := exec.CommandContext(s.Context(), args[0], args[1:]...)
	cmd.Dir = s.dir
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL} // a test that times out runs no cleanup
	cmd.Env = append(os.Environ(), "HOME="+s.dir, "CEPH_CONF="+filepath.Join(s.dir, "ceph.conf"),
		"MINIO_ROOT_USER="+accessKey, "MINIO_ROOT_PASSWORD="+secretKey, "MINIO_BROWSER=off", "MINIO_UPDATE=off")
	return cmd
}

func (s *servers) run(args ...string) {
	s.Helper()
	if out, err := s.command(args).CombinedOutput(); err != nil {
		s.Fatalf("run %v: %v\n%s\n%s", args, err, out, localcluster.ReadLogTail(filepath.Join(s.dir, "log")))
	}
}

// start starts a server, which the end of the test's context kills.
func (s *servers) start(args ...string) {
	s.Helper()
	p, err := localcluster.StartProcess(s.command(args), filepath.Join(s.dir, "log"))
	testkit.Must(s, err)

	s.Cleanup(func() {
		testkit.Eventually(s, args[0]+" has exited", func() error {
			if p.Running() {
				return fmt.Errorf("%s is running", args[0])
			}
			return nil
		})
	})
}

// createBucket waits until the server on the first port has created the bucket, and returns its URL.
func (s *servers) createBucket() (endpoint string) {
	s.Helper()
	client, err := minio.New(s.addr(0), &minio.Options{
		Creds: credentials.NewStaticV4(accessKey, secretKey, ""), Region: "us-east-1",
	})
	testkit.Must(s, err)

	testkit.Eventually(s, "the store creates a bucket", func() error {
		if err := client.MakeBucket(s.Context(), bucket, minio.MakeBucketOptions{}); err != nil {
			return fmt.Errorf("%w\n%s", err, localcluster.ReadLogTail(filepath.Join(s.dir, "log")))
		}
		return nil
	}, testkit.WaitTimeout(3*time.Minute))
	return "http://" + s.addr(0)
}

func startMinIO(t *testing.T) (endpoint string) {
	s := newServers(t, 1)
	s.start(filepath.Join(os.Getenv("STORES_TEST_BIN"), "minio", "bin", "minio"), "server", "--quiet",
		"--address", s.addr(0), "data")
	return s.createBucket()
}

// cephConfig describes one monitor, one OSD that keeps its data in memory, and one gateway.
const cephConfig = `[global]
fsid = %[1]s
mon host = [v2:%[4]s]
public addr = 127.0.0.1
cluster addr = 127.0.0.1
ms bind msgr1 = false
ms bind port min = %[5]d
ms bind port max = %[6]d
auth cluster required = none
auth service required = none
auth client required = none
ms mon client mode = crc
run dir = %[2]s
crash dir = %[2]s
keyring = %[2]s/keyring
admin socket =
log file =
mon cluster log file = /dev/null
mon data = %[2]s/mon
mon data avail crit = 0
osd data = %[2]s/osd
osd objectstore = memstore
memstore device bytes = 4294967296
osd pool default size = 1
osd pool default pg num = 1
osd pool default pgp num = 1
osd crush chooseleaf type = 0
rgw data = %[2]s/rgw
rgw frontends = beast endpoint=%[3]s
rgw thread pool size = 16
`

func startCeph(t *testing.T) (endpoint string) {
	const osdPorts = 8
	s := newServers(t, 2+osdPorts)

	id := make([]byte, 16)
	rand.Read(id)
	fsid := fmt.Sprintf("%x-%x-%x-%x-%x", id[:4], id[4:6], id[6:8], id[8:10], id[10:])
	config := fmt.Sprintf(cephConfig, fsid, s.dir, s.addr(0), s.addr(1), s.basePort+2, s.basePort+1+osdPorts)
	testkit.Must(t, os.WriteFile(filepath.Join(s.dir, "ceph.conf"), []byte(config), 0o600))
	testkit.Must(t, os.Mkdir(filepath.Join(s.dir, "osd"), 0o700))

	s.run("monmaptool", "--create", "--fsid", fsid, "--addv", "a", "[v2:"+s.addr(1)+"]", "monmap")
	s.run("ceph-mon", "--mkfs", "-i", "a", "--monmap", "monmap")
	s.start("ceph-mon", "-f", "-i", "a")

	s.run("ceph", "--connect-timeout", "120", "osd", "create")
	s.run("ceph-osd", "--mkfs", "-i", "0")
	s.start("ceph-osd", "-f", "-i", "0")

	s.run("timeout", "180", "radosgw-admin", "user", "create", "--uid", "test", "--display-name", "test",
		"--access-key", accessKey, "--secret", secretKey)
	s.start("radosgw", "-f")
	return s.createBucket()
}
