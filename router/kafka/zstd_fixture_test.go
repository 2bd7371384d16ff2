package kafka_test

import (
	"github.com/klauspost/compress/zstd"
	"github.com/twmb/franz-go/pkg/kgo"

	_ "github.com/multiraftd/multiraftd/test/testkit/zstdinit" // for zstd on the fake clock
)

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
