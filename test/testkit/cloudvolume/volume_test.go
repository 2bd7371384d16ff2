package cloudvolume

import (
	"bytes"
	"crypto/rand"
	"os"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/multiraftd/multiraftd/test/testkit"
)

func TestMain(m *testing.M) {
	ServeIfChild()
	m.Run()
}

func TestThrottleAppliesEachLimit(t *testing.T) {
	for _, c := range []struct {
		operations, bytes int
		want              time.Duration
	}{
		{10, 4096, time.Millisecond},
		{3000, 4096, time.Second - burstDurationMax},
		{1000, 250_000, 2*time.Second - burstDurationMax},
	} {
		disk := throttle{Model: GeneralPurpose}
		now := time.Unix(1, 0)

		var got time.Duration
		for range c.operations {
			got = disk.schedule(now, c.bytes).Sub(now).Round(time.Millisecond)
		}
		if got != c.want {
			t.Errorf("%d operations of %d bytes complete after %v, want %v", c.operations, c.bytes, got, c.want)
		}
	}
}

func TestVolumeReadsOnlyEvictedData(t *testing.T) {
	testkit.SkipUnlessLong(t, "mounts a file system")
	if os.Geteuid() != 0 {
		t.Skip("mounting a volume needs root")
	}

	const fileBytes, cachedBytesMax = 32 << 20, 4 << 20
	dir := filepath.Join(t.TempDir(), "volume")
	v, err := Mount(dir, Config{Model: GeneralPurpose, SizeBytes: 1 << 30})
	testkit.Must(t, err)
	defer func() { testkit.Must(t, v.Close()) }()

	file, want := filepath.Join(dir, "file"), make([]byte, fileBytes)
	rand.Read(want)
	testkit.Must(t, os.WriteFile(file, want, 0o600))
	testkit.Must(t, withFile(file, unix.Fsync))

	limiter := cacheLimiter{dir: dir, bytesMax: cachedBytesMax}
	testkit.Must(t, limiter.trim())

	before, err := v.Stats()
	testkit.Must(t, err)
	got, err := os.ReadFile(file)
	testkit.Must(t, err)
	after, err := v.Stats()
	testkit.Must(t, err)

	if !bytes.Equal(got, want) {
		t.Error("ReadFile() returned other data than was written")
	}
	if read := after.ReadBytes - before.ReadBytes; read < fileBytes-cachedBytesMax || read >= fileBytes {
		t.Errorf("ReadFile() read %d bytes from the device, want about %d", read, fileBytes-cachedBytesMax)
	}
}
