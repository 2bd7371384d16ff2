package load

import "testing"

func TestTextPayloadRoundTrip(t *testing.T) {
	for _, size := range []int{ValueHeaderBytes, 100, 5000} {
		p := NewTextPayload(3, size)
		value := p.NewValueBuffer()
		for _, sequence := range []uint64{0, 1, fakeLogLinesMax, fakeLogLinesMax + 1, 1 << 40} {
			p.FillValue(value, 5, sequence)
			client, seq, ours, intact := p.ParseValue(value)
			if client != 5 || seq != sequence || !ours || !intact || len(value) != size {
				t.Errorf("ParseValue(%d bytes) = client %d, sequence %d, ours %v, intact %v, want 5, %d, true, "+
					"true and %d bytes", len(value), client, seq, ours, intact, sequence, size)
			}
		}

		if size > ValueHeaderBytes {
			value[size-1] ^= 1
			if _, _, _, intact := p.ParseValue(value); intact {
				t.Errorf("ParseValue(%d bytes with a flipped bit) = intact true, want false", size)
			}
		}
	}
}
