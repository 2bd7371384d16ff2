package objectstore

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/localcluster"
)

const (
	accessKey = "AKIDTEST"
	secretKey = "not+so/secret"
	bucket    = "backups"
)

// objectStore is a SeaweedFS server on loopback with its own data directory.
type objectStore struct {
	*testing.T
	seaweedFSBinary string
	dir             string
	basePort        int // first of the server's consecutive ports
	process         *localcluster.Process
}

func newObjectStore(t *testing.T) *objectStore {
	t.Helper()
	bin := os.Getenv("S3_TEST_BIN")
	if bin == "" {
		t.Skip("run make test-s3, which fetches an object store and passes its path")
	}

	base, err := localcluster.FreePorts(8)
	if err != nil {
		t.Fatal(err)
	}

	s := &objectStore{
		T:               t,
		seaweedFSBinary: filepath.Join(bin, "seaweedfs", "bin", "weed"),
		dir:             t.TempDir(),
		basePort:        base,
	}
	t.Cleanup(s.stop)

	identities, err := json.Marshal(map[string]any{
		"identities": []any{
			map[string]any{"name": "test", "actions": []string{"Admin", "Read", "Write", "List", "Tagging"},
				"credentials": []any{map[string]any{"accessKey": accessKey, "secretKey": secretKey}}},
		},
	})
	if err == nil {
		err = os.WriteFile(filepath.Join(s.dir, "s3.json"), identities, 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}

	s.start()
	client, err := minio.New(fmt.Sprintf("127.0.0.1:%d", s.basePort), &minio.Options{
		Creds:  credentials.NewStaticV4(accessKey, secretKey, ""),
		Region: "us-east-1",
	})
	if err != nil {
		t.Fatal(err)
	}

	s.waitUntil("the store takes a bucket", func() error {
		return client.MakeBucket(t.Context(), bucket, minio.MakeBucketOptions{})
	})
	return s
}

func (s *objectStore) url() string { return fmt.Sprintf("http://127.0.0.1:%d", s.basePort) }

// start starts the server on its existing data, and waits until it responds.
func (s *objectStore) start() {
	s.Helper()
	port := func(name string, i int) string { return fmt.Sprintf("-%s=%d", name, s.basePort+i) }
	cmd := exec.Command(s.seaweedFSBinary, "server", "-dir="+s.dir, "-ip=127.0.0.1", "-ip.bind=127.0.0.1",
		"-volume.max=100", "-master.volumeSizeLimitMB=64", "-filer", "-s3",
		port("s3.port", 0), port("master.port", 1), port("master.port.grpc", 2), port("volume.port", 3),
		port("volume.port.grpc", 4), port("filer.port", 5), port("filer.port.grpc", 6),
		port("s3.port.grpc", 7), "-s3.config="+filepath.Join(s.dir, "s3.json"))

	cmd.Dir = s.dir
	var err error
	s.process, err = localcluster.StartProcess(cmd, filepath.Join(s.dir, "log"))
	if err != nil {
		s.Fatal(err)
	}

	s.waitUntil("the store answers", func() error {
		resp, err := http.Get(s.url())
		if err == nil {
			err = resp.Body.Close()
		}
		return err
	})
}

func (s *objectStore) stop() {
	if s.process != nil && s.process.Running() {
		if _, err := s.process.Kill(); err != nil {
			s.Error(err)
		}
	}
}

// waitUntil waits until f succeeds. A failure shows the object store's log.
func (s *objectStore) waitUntil(what string, f func() error) {
	s.Helper()
	testkit.Eventually(s, what, func() error {
		if err := f(); err != nil {
			return fmt.Errorf("%w\n%s", err, localcluster.ReadLogTail(filepath.Join(s.dir, "log")))
		}
		return nil
	}, testkit.WaitTimeout(2*time.Minute))
}
