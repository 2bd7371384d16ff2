package guard

import (
	"bytes"
	"fmt"
	"maps"
	"slices"
	"testing"

	"golang.org/x/net/http2"
	"pgregory.net/rapid"

	"github.com/multiraftd/multiraftd/test/testkit/guardtest"
)

// recordingSink is a frameSink that records the events in order and the data of each stream.
type recordingSink struct {
	events       []string
	dataByStream map[uint32]string
}

func (r *recordingSink) onFrameHeader(kind byte, stream uint32, payload int) {
	r.events = append(r.events, fmt.Sprintf("begin %d on %d, %d bytes", kind, stream, payload))
}

func (r *recordingSink) onData(stream uint32, piece []byte) {
	if len(piece) > 0 {
		r.dataByStream[stream] += string(piece)
	}
}

func (r *recordingSink) onStreamEnd(stream uint32, reset bool) {
	r.events = append(r.events, fmt.Sprintf("end of %d, reset %v", stream, reset))
}

func (r *recordingSink) onGoAway(code uint32) {
	r.events = append(r.events, fmt.Sprintf("go away: %d", code))
}

func (r *recordingSink) equal(o *recordingSink) bool {
	return slices.Equal(r.events, o.events) && maps.Equal(r.dataByStream, o.dataByStream)
}

// writeRandomFrame writes one random frame and records the expected events in want.
func writeRandomFrame(t *rapid.T, fr *http2.Framer, want *recordingSink) {
	stream := rapid.Uint32Range(1, 5).Draw(t, "stream")
	last := rapid.Bool().Draw(t, "last")
	var err error
	switch rapid.IntRange(0, 6).Draw(t, "kind") {
	case 0:
		content := rapid.SliceOfN(rapid.Byte(), 0, 40).Draw(t, "content")
		want.onFrameHeader(frameData, stream, len(content))
		want.onData(stream, content)
		err = fr.WriteData(stream, last, content)
	case 1:
		content := rapid.SliceOfN(rapid.Byte(), 0, 40).Draw(t, "content")
		padding := rapid.IntRange(0, 255).Draw(t, "padding")
		want.onFrameHeader(frameData, stream, 1+len(content)+padding)
		want.onData(stream, content)
		err = fr.WriteDataPadded(stream, last, content, make([]byte, padding))
	case 2:
		want.onFrameHeader(frameHeaders, stream, 3)
		err = fr.WriteHeaders(http2.HeadersFrameParam{
			StreamID:      stream,
			BlockFragment: []byte("abc"),
			EndStream:     last,
			EndHeaders:    true,
		})
	case 3:
		want.onFrameHeader(frameRST, stream, 4)
		want.onStreamEnd(stream, true)
		err = fr.WriteRSTStream(stream, http2.ErrCodeCancel)
		last = false
	case 4:
		code := rapid.Uint32().Draw(t, "code")
		why := rapid.SliceOfN(rapid.Byte(), 0, 20).Draw(t, "why")
		want.onFrameHeader(frameGoAway, 0, 8+len(why))
		want.onGoAway(code)
		err = fr.WriteGoAway(7, http2.ErrCode(code), why)
		last = false
	case 5:
		want.onFrameHeader(byte(http2.FramePing), 0, 8)
		// A PING's ACK flag has the same bit as END_STREAM, and must not be mistaken for it.
		err = fr.WritePing(true, [8]byte{1})
		last = false
	default:
		want.onFrameHeader(byte(http2.FrameWindowUpdate), stream, 4)
		err = fr.WriteWindowUpdate(stream, 1)
		last = false
	}

	if err != nil {
		t.Fatal(err)
	}
	if last {
		want.onStreamEnd(stream, false)
	}
}

func TestFrameParserHandlesAnySplit(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var wire bytes.Buffer
		wire.WriteString(http2.ClientPreface)
		fr := http2.NewFramer(&wire, nil)
		want := &recordingSink{dataByStream: map[uint32]string{}}
		for range rapid.IntRange(0, 12).Draw(t, "frames") {
			writeRandomFrame(t, fr, want)
		}

		got := &recordingSink{dataByStream: map[uint32]string{}}
		f := frameParser{sink: got, prefaceBytesLeft: clientPrefaceBytes}
		for b := wire.Bytes(); len(b) > 0; {
			n := rapid.IntRange(1, len(b)).Draw(t, "piece")
			f.feed(b[:n])
			b = b[n:]
		}

		if !got.equal(want) {
			t.Fatalf("frame parser events:\ngot  %+v\nwant %+v", got, want)
		}
	})
}

func TestMessageTrackerCountsPartialBytes(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var wire []byte
		for range rapid.IntRange(0, 4).Draw(t, "messages") {
			n := rapid.IntRange(0, 30).Draw(t, "bytes")
			wire = append(append(wire, guardtest.GRPCLengthPrefix(false, n)...), make([]byte, n)...)
		}

		announced := rapid.IntRange(1, 1<<24).Draw(t, "announced")
		open := append(guardtest.GRPCLengthPrefix(true, announced), make([]byte, min(announced-1, 50))...)
		open = open[:rapid.IntRange(0, len(open)).Draw(t, "come")]
		var m grpcMessageTracker
		var held int64

		for b := append(wire, open...); len(b) > 0; {
			n := rapid.IntRange(1, len(b)).Draw(t, "piece")
			held += m.consume(b[:n])
			b = b[n:]
		}

		if held != int64(len(open)) || m.partialMessageBytes != held {
			t.Fatalf("partialMessageBytes = %d and consume results sum to %d, want %d for both",
				m.partialMessageBytes, held, len(open))
		}
	})
}

// FuzzFrames checks that no input crashes the parser, and that the memory counted for partial
// messages never exceeds the input size plus the per-frame overhead.
func FuzzFrames(f *testing.F) {
	f.Add([]byte(
		http2.ClientPreface+"\x00\x00\x05\x01\x04\x00\x00\x00\x01....."+"\x00\x00\x03\x00\x08\x00\x00\x00\x01\xff.."),
		3)
	f.Fuzz(func(t *testing.T, b []byte, piece int) {
		l := newTestListener(nil, veryHighLimits())
		c := newConn(nil, l, "host")
		for rest := b; len(rest) > 0; {
			n := min(max(piece, 1), len(rest))
			c.inboundParser.feed(rest[:n])
			c.outboundParser.feed(rest[:n])
			rest = rest[n:]
		}

		costs := int64(len(b) / frameHeaderBytes * frameMemoryOverheadBytes)
		held := l.partialMessageBytes.Load()
		if held < 0 || held > int64(len(b))+costs || l.openStreamCount.Load() != int64(len(c.inboundStreams)) {
			t.Fatalf("after parsing %d bytes: %d partial message bytes and %d open streams, want 0 to %d bytes and "+
				"%d streams", len(b), held, l.openStreamCount.Load(), int64(len(b))+costs, len(c.inboundStreams))
		}

		c.untrackAllStreams()
		if l.partialMessageBytes.Load() != 0 || l.openStreamCount.Load() != 0 {
			t.Fatalf("after untrackAllStreams: %d partial message bytes and %d open streams, want 0 and 0",
				l.partialMessageBytes.Load(), l.openStreamCount.Load())
		}
	})
}
