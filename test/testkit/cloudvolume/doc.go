// Package cloudvolume gives real processes a disk that is as slow as a cloud volume, counts its
// reads, and keeps little of its data in the page cache.
//
// A volume is ext4 on a loop device. The device's backing file is served over FUSE by a child
// process, which holds the data in memory and delays each response according to a [Model]. Cached
// reads never reach that process. A flush is free, because a cloud volume acknowledges only durable
// writes.
//
// The chaos scenarios and the benchmarks use a latency of 1 ms, 3,000 IOPS and 125 MB/s. Five times
// per second, the volume evicts the oldest file data from the page cache, down to a given limit.
//
// The child is a copy of the calling program, so main or TestMain must first call [ServeIfChild].
// The child unmounts the volume if its parent dies. The package needs root, /dev/fuse, mkfs.ext4,
// losetup and Linux 6.5.
package cloudvolume
