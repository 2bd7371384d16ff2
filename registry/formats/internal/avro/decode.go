package avro

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"strconv"

	"github.com/multiraftd/multiraftd/registry/formats/bounded"
	"github.com/multiraftd/multiraftd/registry/schema"
)

var errMalformed = errors.New("the record is truncated or does not match its Avro schema")

// decoder writes at least one byte per value, so the output limit also bounds the time spent on
// values that take no input.
type decoder struct {
	bounded.Output
	input   []byte
	isTyped bool
}

func (p *parsed) Decode(payload []byte) ([]byte, error)      { return p.decode(payload, false) }
func (p *parsed) DecodeTyped(payload []byte) ([]byte, error) { return p.decode(payload, true) }

func (p *parsed) decode(payload []byte, isTyped bool) ([]byte, error) {
	d := decoder{input: payload, isTyped: isTyped}

	// Confluent's serializers write a top-level bytes value without its length.
	if p.root.kind == "bytes" {
		d.writeBytes(p.root, payload)
		return d.Result()
	}

	d.decode(p.root, 0)
	if len(d.input) > 0 {
		d.Fail(fmt.Errorf("the record has %d bytes after its Avro value", len(d.input)))
	}

	return d.Result()
}

func (d *decoder) readLong() int64 {
	value, size := binary.Varint(d.input)
	if size <= 0 {
		d.Fail(errMalformed)
		return 0
	}

	d.input = d.input[size:]
	return value
}

// readBytes returns eight zeros after an error, which is enough for any fixed-width number.
func (d *decoder) readBytes(size int64) []byte {
	if size < 0 || size > int64(len(d.input)) {
		d.Fail(errMalformed)
		return make([]byte, 8)
	}

	data := d.input[:size]
	d.input = d.input[size:]
	return data
}

func readChoice[T any](d *decoder, choices []T) (choice T) {
	index := d.readLong()
	if index < 0 || index >= int64(len(choices)) {
		d.Fail(errMalformed)
		return choice
	}

	return choices[index]
}

func (d *decoder) decode(n *node, depth int) {
	if depth > schema.NestingMax {
		d.Fail(bounded.ErrNesting)
	}
	if !d.OK() {
		return
	}

	switch n.kind {
	case "null":
		d.Raw("null")
	case "boolean":
		d.Raw(strconv.FormatBool(d.readBytes(1)[0] != 0))
	case "int", "long":
		d.writeInteger(n, d.readLong())
	case "float":
		d.Float(float64(math.Float32frombits(binary.LittleEndian.Uint32(d.readBytes(4)))), 32)
	case "double":
		d.Float(math.Float64frombits(binary.LittleEndian.Uint64(d.readBytes(8))), 64)
	case "string":
		if text := string(d.readBytes(d.readLong())); d.isTyped {
			d.ExactQuote(text)
		} else {
			d.Quote(text)
		}
	case "bytes":
		d.writeBytes(n, d.readBytes(d.readLong()))
	case "fixed":
		d.writeBytes(n, d.readBytes(n.size))
	case "enum":
		d.Quote(readChoice(d, n.symbols))
	case "union":
		d.decodeUnion(n, depth)
	case "array":
		d.Raw("[")
		d.decodeBlocks(n, depth)
		d.Raw("]")
	case "map":
		d.Raw("{")
		d.decodeBlocks(n, depth)
		d.Raw("}")
	case "record":
		d.Raw("{")
		for _, f := range n.fields {
			d.Key(f.name)
			d.decode(f.node, depth+1)
		}
		d.Raw("}")
	}
}

func (d *decoder) decodeBlocks(n *node, depth int) {
	for d.OK() {
		count := d.readLong()
		if count == 0 {
			return
		}
		if count < 0 {
			count = -max(count, -math.MaxInt64)
			d.readLong() // the size of the block in bytes
		}

		for ; count > 0 && d.OK(); count-- {
			if n.kind == "map" {
				d.Key(string(d.readBytes(d.readLong())))
			} else {
				d.Next()
			}

			d.decode(n.element, depth+1)
		}
	}
}

func (d *decoder) decodeUnion(union *node, depth int) {
	branch := readChoice(d, union.branches)
	if !d.OK() || !d.isTyped || !union.needsTag(branch) {
		d.decode(branch, depth)
		return
	}

	d.Raw("{")
	d.Key(branch.tag())
	d.decode(branch, depth)
	d.Raw("}")
}

func (d *decoder) writeInteger(n *node, value int64) {
	if n.kind == "int" && value != int64(int32(value)) {
		d.Fail(errMalformed)
	}

	t := n.timeType()
	if t != nil && t.hasText(value) && (d.isTyped || !t.isTimeOfDay()) {
		d.Quote(t.toTime(value).Format(t.layout))
		return
	}

	d.Raw(strconv.FormatInt(value, 10))
}

func (d *decoder) writeBytes(n *node, data []byte) {
	switch {
	case n.isFixedUUID() && d.OK():
		d.Quote(fmt.Sprintf("%x-%x-%x-%x-%x", data[:4], data[4:6], data[6:8], data[8:10], data[10:]))
	case n.isDecimal() && len(data) <= bounded.DecimalBytesMax:
		d.Raw(bounded.DecimalOf(data, int(n.scale)).String())
	default:
		d.Bytes(data)
	}
}
