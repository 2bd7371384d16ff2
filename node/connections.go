package node

import (
	"cmp"
	"fmt"
	"math"
	"runtime/debug"
)

// Clients' connections may take so much of what the process has. One in gRPC, with its buffers and goroutines, takes up to
// connectionBytes. The other files are the store's.
const (
	connectionBytes       = 128 << 10
	connectionMemoryShare = 8 // an eighth
	connectionFilesShare  = 2
)

// connectionsMax is how many connections clients may have; 0 = as many as a server has by default.
func (c *Config) connectionsMax() int {
	memory, files := systemRoom()
	if limit := debug.SetMemoryLimit(-1); c.MemoryBytes > 0 {
		memory = uint64(c.MemoryBytes)
	} else if limit < math.MaxInt64 {
		memory = uint64(limit)
	}
	return cmp.Or(c.ClientConnectionsMax, connectionsFor(memory, files))
}

// connectionsFor is how many connections fit; 0 = nobody knows.
func connectionsFor(memory, files uint64) int {
	if memory == 0 || files == 0 {
		return 0
	}
	return int(max(1, min(memory/connectionMemoryShare/connectionBytes, files/connectionFilesShare)))
}

// checkConnections refuses more connections than there may be files: the store would find none left.
func (c *Config) checkConnections() error {
	_, files := systemRoom()
	if most := files / connectionFilesShare; files > 0 && uint64(c.ClientConnectionsMax) > most {
		return &UsageError{[]string{fmt.Sprintf("--client-connections-max %d exceeds half of the open file limit of %d: lower the setting, or raise the limit (ulimit -n, LimitNOFILE=)", c.ClientConnectionsMax, files)}}
	}
	return nil
}
