package node

import (
	"errors"
	"math"
	"strings"
	"testing"
)

func TestConnectionLimitFromMemoryAndFiles(t *testing.T) {
	for _, c := range []struct {
		memory, files uint64
		want          int
	}{
		{512 << 20, 1 << 20, 512},
		{2 << 30, 1 << 20, 2048},
		{8 << 30, 1 << 20, 8192},
		{8 << 30, 1024, 512},
		{64 << 30, math.MaxUint64, 65536},
		{1, 1, 1},
		{0, 1024, 0},
		{8 << 30, 0, 0},
	} {
		if got := connectionLimitFor(c.memory, c.files); got != c.want {
			t.Errorf("connectionLimitFor(%d MiB, %d files) = %d, want %d", c.memory>>20, c.files, got, c.want)
		}
	}

	own := Config{ClientConnectionsMax: 7}
	if got := own.clientConnectionLimit(); got != 7 {
		t.Errorf("clientConnectionLimit() = %d, want the configured 7", got)
	}
}

func TestStartRejectsConnectionsOverFileLimit(t *testing.T) {
	if _, files := memoryAndOpenFileLimits(); files == 0 || files > 1<<40 {
		t.Skip("this system has no limit of open files")
	}

	_, err := Start(t.Context(), Config{
		ClientAddr:           "127.0.0.1:0",
		PeerAddr:             "127.0.0.1:0",
		DataDir:              t.TempDir(),
		ClientConnectionsMax: 1 << 40,
	})

	var usage *UsageError
	if !errors.As(err, &usage) || !strings.Contains(err.Error(), "LimitNOFILE") {
		t.Errorf("Start(connection limit above the file limit) = %v, want a UsageError that names LimitNOFILE", err)
	}
}
