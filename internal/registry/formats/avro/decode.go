package avro

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"math/big"
	"strconv"
	"strings"
	"time"

	"github.com/multiraftd/multiraftd/internal/registry/formats/bounded"
	"github.com/multiraftd/multiraftd/internal/registry/schema"
)

// A larger decimal is shown as bytes, because the conversion takes more than linear time.
const (
	decimalBytesMax = 128
	decimalScaleMax = 400
)

var errMalformed = errors.New("the record is truncated or does not match its Avro schema")

// decoder writes at least one byte per value, so the output limit also bounds the time spent on
// values that take no input.
type decoder struct {
	bounded.Output
	input []byte
}

func (p *parsed) Decode(payload []byte) ([]byte, error) {
	d := decoder{input: payload}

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
		d.Quote(string(d.readBytes(d.readLong())))
	case "bytes":
		d.writeBytes(n, d.readBytes(d.readLong()))
	case "fixed":
		d.writeBytes(n, d.readBytes(n.size))
	case "enum":
		d.Quote(readChoice(d, n.symbols))
	case "union":
		d.decode(readChoice(d, n.branches), depth)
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

// writeInteger shows a date or timestamp as text, if its year has four digits.
func (d *decoder) writeInteger(n *node, value int64) {
	layout := time.RFC3339Nano
	logicalType, isLocal := strings.CutPrefix(n.logicalType, "local-")
	if isLocal {
		layout = strings.TrimSuffix(layout, "Z07:00")
	}

	var moment time.Time
	switch {
	case n.kind == "int" && value != int64(int32(value)):
		d.Fail(errMalformed)
	case n.kind == "int" && n.logicalType == "date":
		moment, layout = time.Unix(value*24*60*60, 0), time.DateOnly
	case n.kind == "long" && logicalType == "timestamp-millis":
		moment = time.UnixMilli(value)
	case n.kind == "long" && logicalType == "timestamp-micros":
		moment = time.UnixMicro(value)
	case n.kind == "long" && logicalType == "timestamp-nanos":
		moment = time.Unix(0, value)
	}

	if year := moment.UTC().Year(); year < 1000 || year > 9999 {
		d.Raw(strconv.FormatInt(value, 10))
		return
	}

	d.Quote(moment.UTC().Format(layout))
}

func (d *decoder) writeBytes(n *node, data []byte) {
	switch {
	case n.logicalType == "uuid" && n.size == 16 && d.OK():
		d.Quote(fmt.Sprintf("%x-%x-%x-%x-%x", data[:4], data[4:6], data[6:8], data[8:10], data[10:]))
	case n.logicalType == "decimal" && len(data) <= decimalBytesMax && n.scale >= 0 && n.scale <= decimalScaleMax:
		magnitude := new(big.Int).SetBytes(data)
		if len(data) > 0 && data[0] >= 0x80 {
			d.Raw("-")
			magnitude.Sub(new(big.Int).Lsh(big.NewInt(1), uint(8*len(data))), magnitude)
		}

		d.Raw(bounded.InsertPoint(magnitude.String(), int(n.scale)))
	default:
		d.Bytes(data)
	}
}
