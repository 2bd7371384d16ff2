package client

import "testing"

func TestKeyPartitionStaysInRange(t *testing.T) {
	for i := range 1000 {
		key := []byte{byte(i), byte(i >> 8), 7}
		if p := KeyPartition(key, 7); p < 0 || p >= 7 {
			t.Fatalf("KeyPartition(%v, 7) = %d, want a partition in [0, 7)", key, p)
		}
	}
}
