package node

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/node/datadir"
	"github.com/multiraftd/multiraftd/node/internal/diskmonitor"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/raftcore/store/disk"
	"github.com/multiraftd/multiraftd/test/testkit"
)

func singleNodeConfig(t *testing.T, dir string) Config {
	return Config{
		ID:         1,
		DataDir:    dir,
		ClientAddr: testkit.ReserveAddr(t),
		PeerAddr:   "127.0.0.1:0",
		Bootstrap:  map[raftcore.NodeID]string{1: "127.0.0.1:0"},
	}
}

func TestStartRejectsNewerStoreFormat(t *testing.T) {
	dir := t.TempDir()
	open := func() store.KV {
		kv, err := disk.OpenPebble(disk.PebbleOptions{Dir: filepath.Join(dir, datadir.StoreDir)})
		if err != nil {
			t.Fatal(err)
		}
		return kv
	}

	kv := open()
	b := new(store.Batch)
	store.PutNodeRecord(b, store.Node{Format: uint32(raftcore.LatestSupportedVersion) + 1, NodeID: 1})
	if err := errors.Join(kv.Commit(b, true), kv.Close()); err != nil {
		t.Fatal(err)
	}

	// Try twice. The same error on the second start shows that the first did not change the store's
	// format.
	for range 2 {
		_, err := Start(t.Context(), singleNodeConfig(t, dir))
		var data *DataError
		if !errors.As(err, &data) ||
			!strings.Contains(err.Error(), fmt.Sprintf("format %d", raftcore.LatestSupportedVersion+1)) {
			t.Fatalf("Start(newer store format) = %v, want a DataError that names the format", err)
		}
	}
}

func TestStartRejectsUnrelatedDirectory(t *testing.T) {
	for name, free := range map[string]uint64{"with room for a reserve": 100 << 30, "on a full disk": 0} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			for _, file := range []string{"thesis.txt", diskmonitor.ReserveFileName} {
				must(t, os.WriteFile(filepath.Join(dir, file), []byte("mine"), 0o600))
			}

			cfg := singleNodeConfig(t, dir)
			cfg.FreeSpace = func(string) (uint64, uint64, error) { return free, 100 << 30, nil }
			_, err := Start(t.Context(), cfg)
			var data *DataError
			if !errors.As(err, &data) || !strings.Contains(err.Error(), "thesis.txt") {
				t.Errorf("Start(unrelated directory) = %v, want a DataError that names thesis.txt", err)
			}
			if mine, err := os.ReadFile(filepath.Join(dir, diskmonitor.ReserveFileName)); err != nil ||
				string(mine) != "mine" {
				t.Errorf("unrelated file after Start() has %d bytes, %v, want its 4 bytes unchanged", len(mine), err)
			}
		})
	}
}

func TestStartAcceptsMountPointAsDataDir(t *testing.T) {
	// This test runs on real time, because it tests a Pebble store in a real data directory.
	testkit.Integration(t)
	dir := t.TempDir()
	for _, name := range []string{"lost+found", ".snapshot", ".snapshots", ".snap", ".zfs", ".nfs0000a1b2"} {
		must(t, os.Mkdir(filepath.Join(dir, name), 0o700))
	}

	n, err := Start(t.Context(), singleNodeConfig(t, dir))
	must(t, err)
	must(t, n.Close())
}

func TestStartIncrementsRestartCounter(t *testing.T) {
	// This test runs on real time, because it tests a Pebble store in a real data directory.
	testkit.Integration(t)
	dir := t.TempDir()
	for want := uint64(1); want <= 3; want++ {
		n, err := Start(t.Context(), singleNodeConfig(t, dir))
		if err != nil {
			t.Fatal(err)
		}
		if n.self.Start != want || n.self.NodeID != 1 {
			t.Errorf("start counter = %d with node ID %d, want %d with node ID 1", n.self.Start, n.self.NodeID, want)
		}
		if err := n.Close(); err != nil {
			t.Fatal(err)
		}
	}
}

func TestValidateReportsAllProblems(t *testing.T) {
	_, err := Start(t.Context(), Config{
		ClientAddr:             "nowhere",
		PeerAddr:               "10.0.0.1:99999",
		ElectionTimeout:        1,
		RecordBytesMax:         -1,
		ConsumerSessionTimeout: time.Second,
		Bootstrap:              map[raftcore.NodeID]string{1: "a:1", 2: "a:1"},
	})

	if _, ok := errors.AsType[*UsageError](err); !ok {
		t.Fatalf("Start(invalid config) = %v, want a UsageError", err)
	}

	for _, want := range []string{
		"--data-dir", "--client-addr", "--peer-addr", "--insecure", "--election-timeout", "--record-bytes-max",
		"--node-id", "same address",
		"ConsumerSessionTimeout 1s is out of range: the timeout must be between 6s and 30m0s",
	} {
		if !strings.Contains(err.Error(), want) {
			t.Errorf("Start(invalid config) = %v, want the error to mention %q", err, want)
		}
	}
}

func TestAdvertisedAddrUsesBoundPort(t *testing.T) {
	// This test runs on real time, because it tests the ports of real sockets.
	testkit.Integration(t)
	cfg := singleNodeConfig(t, t.TempDir())
	cfg.ClientAddr = "localhost:0"
	cfg.PeerAddr = "localhost:0"
	cfg.Bootstrap = map[raftcore.NodeID]string{1: "localhost:0"}

	n, err := Start(t.Context(), cfg)
	must(t, err)
	defer n.Close()

	for told, lis := range map[string]net.Listener{
		n.cfg.AdvertiseClient: n.clientListener,
		n.cfg.AdvertisePeer:   n.peerListener,
	} {
		if want := fmt.Sprintf("localhost:%d", lis.Addr().(*net.TCPAddr).Port); told != want {
			t.Errorf("advertised address = %s, want %s", told, want)
		}
	}
}

func TestValidateRejectsAdvertisedWildcardAddr(t *testing.T) {
	for _, addr := range []string{":7070", "0.0.0.0:7070", "[::]:7070", "[::0]:0"} {
		cfg := Config{DataDir: "d", ClientAddr: addr, PeerAddr: addr, Insecure: true, Join: []string{"a:1"}}
		err := cfg.Validate()
		if err == nil || !strings.Contains(err.Error(), "--advertise-client must") ||
			!strings.Contains(err.Error(), "--advertise-peer must") {
			t.Errorf("Validate(wildcard address %s) = %v, want an error that requires --advertise-client "+
				"and --advertise-peer", addr, err)
		}

		cfg.AdvertiseClient = "a:7070"
		cfg.AdvertisePeer = "a:7080"
		if err := cfg.Validate(); err != nil {
			t.Errorf("Validate(wildcard address %s with advertised addresses) = %v, want nil", addr, err)
		}
	}
}

func TestValidateRejectsInvalidRack(t *testing.T) {
	cfg := singleNodeConfig(t, t.TempDir())
	for rack, want := range map[string]string{
		"Z\xfcrich": `--rack "Z\xfcrich" is not UTF-8`,
		strings.Repeat("x", metadata.NodeFieldBytesMax+1): "--rack is 513 bytes long: the maximum is 512",
		"Zürich": "",
	} {
		cfg.Rack = rack
		if err := cfg.Validate(); (err == nil) != (want == "") || err != nil && err.Error() != want {
			t.Errorf("Validate(rack %.20q) = %v, want error %q", rack, err, want)
		}
	}
}

func TestStartFailureReleasesResources(t *testing.T) {
	// This test runs on real time, because it tests real sockets and Pebble's directory lock.
	testkit.Integration(t)
	t.Parallel()
	first, err := Start(t.Context(), singleNodeConfig(t, t.TempDir()))
	if err != nil {
		t.Fatal(err)
	}
	defer first.Close()

	cfg := singleNodeConfig(t, t.TempDir())
	cfg.HTTPAddr = first.ClientAddr() // already in use
	if _, err := Start(t.Context(), cfg); err == nil || !strings.Contains(err.Error(), "--http-addr") {
		t.Fatalf("Start(HTTP address in use) = %v, want an error that names --http-addr", err)
	}

	cfg.HTTPAddr = ""
	second, err := Start(t.Context(), cfg)
	if err != nil {
		t.Fatalf("Start() after a failed start = %v, want nil", err)
	}
	if err := second.Close(); err != nil {
		t.Fatal(err)
	}
}

func TestStartReportsCorruptStore(t *testing.T) {
	// This test runs on real time, because it tests a Pebble store in a real data directory.
	testkit.Integration(t)
	dir := t.TempDir()
	n, err := Start(t.Context(), singleNodeConfig(t, dir))
	if err != nil {
		t.Fatal(err)
	}
	if err := n.Close(); err != nil {
		t.Fatal(err)
	}

	manifests, err := filepath.Glob(filepath.Join(dir, datadir.StoreDir, "MANIFEST-*"))
	if err != nil || len(manifests) == 0 {
		t.Fatalf("Glob(MANIFEST-*) = %v, %v, want at least 1 file", manifests, err)
	}

	for _, m := range manifests {
		if err := os.WriteFile(m, []byte("garbage"), 0o600); err != nil {
			t.Fatal(err)
		}
	}

	var storage *StorageError
	if _, err := Start(t.Context(), singleNodeConfig(t, dir)); !errors.As(err, &storage) {
		t.Fatalf("Start(corrupt manifest) = %v, want a StorageError", err)
	}

	if err := os.RemoveAll(filepath.Join(dir, datadir.StoreDir)); err != nil {
		t.Fatal(err)
	}
	cfg := singleNodeConfig(t, dir)
	if err := cfg.CheckStart(t.Context()); err == nil || !strings.Contains(err.Error(), "but its index") {
		t.Fatalf("CheckStart() = %v, want an error about the missing index", err)
	}
}

func TestLiveButNotReadyDuringBootstrap(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		cfg := testConfig(t)
		cfg.ID = 1
		cfg.Bootstrap = map[raftcore.NodeID]string{1: cfg.PeerAddr, 2: testkit.ReserveAddr(t)}
		ctx, cancel := context.WithCancel(t.Context())
		cfg.Logger = slog.New(slog.NewTextHandler(cancelingLogWriter{"is unreachable", func() {
			for path, want := range map[string]int{"/livez": 200, "/readyz": 503} {
				resp, err := newHTTPClient(t, nil).Get("http://" + cfg.HTTPAddr + path)
				if err != nil {
					t.Error(err)
					continue
				}

				resp.Body.Close()
				if resp.StatusCode != want {
					t.Errorf("GET %s during bootstrap = status %d, want %d", path, resp.StatusCode, want)
				}
			}

			if conn, err := testkit.NetworkOf(t).Dial(t.Context(), cfg.ClientAddr); err == nil {
				conn.Close()
				t.Error("dialing the client port succeeded during bootstrap, want an error")
			}
			cancel()
		}}, nil))

		if _, err := Start(ctx, cfg); !errors.Is(err, context.Canceled) {
			t.Fatalf("Start() canceled during bootstrap = %v, want context.Canceled", err)
		}
	})
}
