package share

// memoryBudget limits the estimated size of a table. One client host may use half of it.
type memoryBudget struct {
	bytesMax, usedBytes int
	bytesByHost         map[string]int
}

func newMemoryBudget(bytesMax int) memoryBudget {
	return memoryBudget{bytesMax: bytesMax, bytesByHost: map[string]int{}}
}

func (b *memoryBudget) hasSpace(host string, bytes int) bool {
	return b.usedBytes+bytes <= b.bytesMax && b.bytesByHost[host]+bytes <= b.bytesMax/2
}

// add counts bytes as used by host. A negative number frees them.
func (b *memoryBudget) add(host string, bytes int) {
	b.usedBytes += bytes
	b.bytesByHost[host] += bytes
	if b.bytesByHost[host] == 0 {
		delete(b.bytesByHost, host)
	}
}
