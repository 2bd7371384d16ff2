package kafka_test

import (
	"log"
	"testing"

	"github.com/klauspost/compress/zstd"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/multiraftd/multiraftd/proto/recordbatch"
)

func TestMain(m *testing.M) {
	err := initZstd()
	if err != nil {
		log.Fatalf("initZstd() = %v, want success", err)
	}

	m.Run()
}

// initZstd creates the process-wide zstd encoders and decoder. They hold channels, and a channel
// that is created on one test's fake clock crashes the process when another test uses it.
func initZstd() error {
	plain, err := recordbatch.Encode(nil, recordbatch.None, []recordbatch.Record{{Value: []byte("v")}})
	if err != nil {
		return err
	}

	for _, level := range []int{1, 3} { // the tests use the fastest and the default encoder
		compressed, err := recordbatch.CompressAtLevel(plain, recordbatch.Zstd, level)
		if err != nil {
			return err
		}

		_, err = recordbatch.Inflate(compressed)
		if err != nil {
			return err
		}
	}
	return nil
}

// bubbleDecompressor replaces franz-go's pooled zstd decoders inside a synctest bubble. Their
// finalizer closes a channel from outside the bubble, which kills the process.
type bubbleDecompressor struct{ kgo.Decompressor }

func (d bubbleDecompressor) Decompress(src []byte, codec kgo.CompressionCodecType) ([]byte, error) {
	if codec != kgo.CodecZstd {
		return d.Decompressor.Decompress(src, codec)
	}

	decoder, err := zstd.NewReader(nil, zstd.WithDecoderLowmem(true), zstd.WithDecoderConcurrency(1))
	if err != nil {
		return nil, err
	}
	defer decoder.Close()

	return decoder.DecodeAll(src, nil)
}
