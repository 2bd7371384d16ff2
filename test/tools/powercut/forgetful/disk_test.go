package forgetful

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

// If diskDirEnv is set, the test binary runs Serve on that directory instead of the tests.
const diskDirEnv = "FORGETFUL_TEST_DIR"

func TestMain(m *testing.M) {
	if dir := os.Getenv(diskDirEnv); dir != "" {
		if err := Serve(dir, os.Stdin, os.Stdout); err != nil {
			panic(err)
		}
		return
	}
	os.Exit(m.Run())
}

func mountTestDisk(t *testing.T) *Process {
	t.Helper()
	if _, err := os.Stat("/dev/fuse"); err != nil || os.Getuid() != 0 {
		t.Skip("needs root and /dev/fuse")
	}

	command := exec.Command(os.Args[0])
	command.Env = append(os.Environ(), diskDirEnv+"="+t.TempDir())
	d, err := Launch(command)
	if err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() {
		if err := d.Close(); err != nil {
			t.Error(err)
		}
	})
	return d
}

func TestPowerCutKeepsOnlyFsyncedData(t *testing.T) {
	d := mountTestDisk(t)
	if err := writeScenarioFiles(d.Dir); err != nil {
		t.Fatal(err)
	}
	if err := d.CutPower(); err != nil {
		t.Fatal(err)
	}

	for name, want := range map[string]string{
		"synced":      "one",
		"renamed":     "two",
		"never":       "",
		"overwritten": "four",
		"shorter":     "five",
	} {
		if got, err := os.ReadFile(filepath.Join(d.Dir, "folder", name)); err != nil || string(got) != want {
			t.Errorf("ReadFile(%s) after a power cut = %q, %v, want %q", name, got, err, want)
		}
	}

	if _, err := os.Stat(filepath.Join(d.Dir, "folder", "deleted")); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("Stat(deleted file) after a power cut = %v, want ErrNotExist", err)
	}
}

func TestDiskInjectsFaults(t *testing.T) {
	d := mountTestDisk(t)
	path := filepath.Join(d.Dir, "file")
	if err := writePartlySyncedFile(path, strings.Repeat("a", 64<<10), ""); err != nil {
		t.Fatal(err)
	}

	again := func(fault, value string) error {
		return errors.Join(d.sendCommand(fault), writePartlySyncedFile(path, strings.Repeat(value, 64<<10), ""))
	}
	if err := again(commandFailFsync, "b"); !errors.Is(err, syscall.EIO) {
		t.Errorf("write with a failing fsync = %v, want EIO", err)
	}
	if err := errors.Join(again(commandIgnoreFsync, "c"), d.sendCommand(commandCutPower)); err != nil {
		t.Fatal(err)
	}
	if got, err := os.ReadFile(path); err != nil || strings.Trim(string(got), "a") != "" {
		t.Errorf("ReadFile after an ignored fsync and a power cut = %.20q, %v, want only the earlier \"a\" bytes",
			got, err)
	}
	if err := errors.Join(os.WriteFile(path, []byte(strings.Repeat("d", 64<<10)), 0o644),
		d.sendCommand(commandTornWrites)); err != nil {
		t.Fatal(err)
	}

	got, err := os.ReadFile(path)
	n := strings.Count(string(got), strings.Repeat("d", sectorBytes))
	if err != nil || n < 16 || n > 112 || len(got)%sectorBytes != 0 {
		t.Errorf("ReadFile after a torn write = %d of 128 new sectors in %d bytes, %v, "+
			"want 16 to 112 and only whole sectors", n, len(got), err)
	}
}

// writeScenarioFiles creates files that are left in different states before a simulated power cut,
// such as synced, never synced, renamed or truncated. Each file is named after its state.
func writeScenarioFiles(disk string) error {
	subdir := filepath.Join(disk, "folder")
	at := func(name string) string { return filepath.Join(subdir, name) }
	return errors.Join(os.Mkdir(subdir, 0o755),
		writePartlySyncedFile(at("synced"), "one", "and more"),
		writePartlySyncedFile(at("before"), "two", ""), os.Rename(at("before"), at("renamed")),
		writePartlySyncedFile(at("never"), "", "three"),
		writePartlySyncedFile(at("overwritten"), "four", ""),
		os.WriteFile(at("overwritten"), []byte("nine lives"), 0o644),
		writePartlySyncedFile(at("shorter"), "five", ""), os.Truncate(at("shorter"), 2),
		writePartlySyncedFile(at("deleted"), "six", ""), os.Remove(at("deleted")))
}

// writePartlySyncedFile creates a file with two parts. It writes the first string and fsyncs it, unless
// that string is empty. It then appends the second string without an fsync.
func writePartlySyncedFile(path, synced, unsynced string) error {
	f, err := os.Create(path)
	if err != nil {
		return err
	}

	if synced != "" {
		_, err := f.WriteString(synced)
		if err := errors.Join(err, f.Sync()); err != nil {
			return errors.Join(err, f.Close())
		}
	}

	_, err = f.WriteString(unsynced)
	return errors.Join(err, f.Close())
}

func TestLaunchReportsMountError(t *testing.T) {
	command := exec.Command("sh", "-c", "echo no fuse >&2; exit 1")
	if _, err := Launch(command); err == nil || !strings.Contains(err.Error(), "no fuse") {
		t.Errorf("Launch(failing command) = %v, want an error containing \"no fuse\"", err)
	}
}
