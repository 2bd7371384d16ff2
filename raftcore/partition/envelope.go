package partition

import "github.com/multiraftd/multiraftd/raftcore"

// envelopeMarker is the first byte of an envelope. Since envelopes exist, no legacy payload starts with it.
//
// The cluster version alone does not identify the form, because an entry is applied with the highest
// version in the log so far. The marker alone does not either, because an old log may hold a batch
// whose first bytes a client chose.
const envelopeMarker = 'E'

const envelopeHeaderBytesMax = 2 + appendOptionsBytesMax

// AppendTo appends c to dst, in an envelope.
func (c Command) AppendTo(dst []byte) []byte {
	return append(c.appendEnvelopeHeader(dst), c.Body...)
}

// EncodedSize returns the number of bytes that AppendTo appends.
func (c Command) EncodedSize() int {
	var header [envelopeHeaderBytesMax]byte
	return len(c.appendEnvelopeHeader(header[:0])) + len(c.Body)
}

func (c Command) appendEnvelopeHeader(dst []byte) []byte {
	dst = append(dst, envelopeMarker, byte(c.Kind))
	if c.Kind == KindAppend {
		dst = c.Options.appendTo(dst)
	}
	return dst
}

// DecodeCommand decodes a payload of either form from a Raft entry of cluster version v. The body
// aliases payload, and is not validated. A malformed envelope yields the zero Command.
func DecodeCommand(payload []byte, v raftcore.Version) (c Command) {
	c.decode(payload, v)
	return c
}

// decode is DecodeCommand for a zero c. It saves a read the copies of c for each batch.
func (c *Command) decode(payload []byte, v raftcore.Version) {
	if !v.Has(raftcore.FeatureCommandEnvelope) || len(payload) == 0 || payload[0] != envelopeMarker {
		*c = decodeLegacy(payload, v)
		return
	}
	if len(payload) < 2 || Kind(payload[1]) == KindNone {
		return
	}

	c.Kind = Kind(payload[1])
	f := varintFieldDecoder{unreadBytes: payload[2:]}
	if c.Kind == KindAppend {
		c.Options.readFrom(&f)
	}
	if c.Body = f.unreadBytes; f.malformed {
		*c = Command{}
	}
}
