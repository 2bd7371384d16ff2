package main

import (
	"strings"
	"testing"
)

func TestVerifyWorksWithCompression(t *testing.T) {
	cluster := startCluster(t)
	r := runBenchJSON(t, cluster, "append --topic t --create --partitions 2 --records 5000 --size 200 --clients 2 "+
		"--window 4000 --verify --compress zstd", exitOK)
	if r.Verification.AckedRecords != 5000 || r.Verification.failed() || !r.Workload.TextPayload ||
		r.Workload.Compression != "zstd" {
		t.Errorf("append --compress zstd: verification %+v, workload %+v, want 5000 verified records with a "+
			"zstd text payload", r.Verification, r.Workload)
	}

	if n := cluster.Compressed("t", 0); n == 0 {
		t.Error("append --compress zstd stored no compressed batch, want at least one")
	}
}

func TestAppendRejectsUnsupportedCompression(t *testing.T) {
	cluster := startCluster(t)
	code, _, errs := runBench(t, cluster, "append --topic t --create --partitions 1 --records 10 --compress brotli")
	if code != exitUsage || !strings.Contains(errs, "--compress") {
		t.Errorf("append --compress brotli: exit code %d, stderr %q, want %d and an error naming --compress",
			code, errs, exitUsage)
	}
}
