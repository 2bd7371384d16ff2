package transaction

import (
	"errors"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/multiraftd/multiraftd/raftcore/store"
)

// valueFormatVersion is the first byte of each stored value. A protobuf message follows it.
const valueFormatVersion = 1

// mustAppendProto appends the protobuf encoding of m to dst. It panics if a string in m is not
// valid UTF-8.
func mustAppendProto(dst []byte, m proto.Message) []byte {
	dst, err := proto.MarshalOptions{Deterministic: true}.MarshalAppend(dst, m)
	if err != nil {
		panic(fmt.Sprintf("transaction: cannot encode %T: %v", m, err))
	}
	return dst
}

func encodeValue(m proto.Message) []byte { return mustAppendProto([]byte{valueFormatVersion}, m) }

// loadValues decodes each stored value whose key begins with prefix, and passes the key and value
// to the add callback. If the callback returns false, loadValues returns ErrCorrupt. The last byte
// of prefix must not be 0xff.
func loadValues[T any, M interface {
	*T
	proto.Message
}](v store.View, prefix []byte, add func(key []byte, m M) bool) error {
	end := slices.Clone(prefix)
	end[len(end)-1]++
	var corrupt error
	err := v.Scan(prefix, end, false, func(key, value []byte) bool {
		m := M(new(T))
		if len(value) == 0 || value[0] != valueFormatVersion || proto.Unmarshal(value[1:], m) != nil || !add(key, m) {
			corrupt = fmt.Errorf("%w: invalid value with key %x", ErrCorrupt, key)
		}
		return corrupt == nil
	})
	return errors.Join(err, corrupt)
}
