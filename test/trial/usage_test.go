package trial

import (
	"os"
	"testing"
	"time"
)

func TestUsageParsesProcFiles(t *testing.T) {
	const status = "Name:\tjava\nVmRSS:\t  900 kB\nRssAnon:\t     500 kB\nRssFile:\t     388 kB\n" +
		"RssShmem:\t       12 kB\n"
	if got := parseResidentMemory(status); got != 512*1024 {
		t.Errorf("parseResidentMemory = %v bytes, want 512 KiB", got)
	}

	const stat = "17 (a) b (c) S 1 17 17 0 -1 4194304 9 9 9 9 250 50 7 7 20 0 8 0 100\n"
	if got := parseCPUTime(stat); got != 3*time.Second {
		t.Errorf("parseCPUTime = %v, want 3s", got)
	}
	if u, err := ReadResourceUsage([]int{os.Getpid()}); err != nil || u.MemoryBytes == 0 {
		t.Errorf("ReadResourceUsage(this process) = %+v, %v, want non-zero MemoryBytes", u, err)
	}
}
