package zstdinit

import (
	"fmt"

	"github.com/multiraftd/multiraftd/proto/recordbatch"
)

func init() {
	for _, level := range []int{1, 3, 6} { // one level for each encoder
		if err := roundTrip(level); err != nil {
			panic(fmt.Sprintf("initializing zstd level %d: %v", level, err))
		}
	}
}

func roundTrip(level int) error {
	plain, err := recordbatch.Encode(nil, recordbatch.None, []recordbatch.Record{{Value: make([]byte, 4096)}})
	if err != nil {
		return err
	}

	compressed, err := recordbatch.CompressAtLevel(plain, recordbatch.Zstd, level)
	if err != nil {
		return err
	}

	_, err = recordbatch.Inflate(compressed)
	return err
}
