package load

import "testing"

func TestTextPayloadRoundTrip(t *testing.T) {
	for _, size := range []int{ValueHeaderBytes, 100, 5000} {
		p := NewTextPayload(3, size)
		value := p.NewValueBuffer()
		for _, sequence := range []uint64{0, 1, fakeLogLinesMax, fakeLogLinesMax + 1, 1 << 40} {
			p.FillValue(value, 5, sequence)
			if client, seq, ours, intact := p.ParseValue(value); client != 5 || seq != sequence || !ours || !intact || len(value) != size {
				t.Errorf("%d bytes: record %d of client %d, ours: %v, intact: %v", size, seq, client, ours, intact)
			}
		}
		if size > ValueHeaderBytes {
			value[size-1] ^= 1
			if _, _, _, intact := p.ParseValue(value); intact {
				t.Errorf("%d bytes: a changed line is taken for intact", size)
			}
		}
	}
}
