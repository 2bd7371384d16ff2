package protobuf

import (
	"encoding/base64"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/descriptorpb"

	"github.com/multiraftd/multiraftd/internal/registry/schema"
)

// IsReprintOf implements schema.Reprint.
func (p *parsed) IsReprintOf(original schema.Parsed) (bool, error) {
	if p.isDescriptor {
		return false, nil
	}

	got, err := decodeNormalForm(p)
	if err != nil {
		return false, err
	}

	want, err := decodeNormalForm(original)
	if err != nil {
		return false, err
	}

	moveMapEntriesFirst(want.MessageType)
	return proto.Equal(got, want), nil
}

func decodeNormalForm(p schema.Parsed) (*descriptorpb.FileDescriptorProto, error) {
	data, err := base64.StdEncoding.DecodeString(p.NormalForm())
	if err != nil {
		return nil, err
	}

	file := &descriptorpb.FileDescriptorProto{}
	return file, proto.Unmarshal(data, file)
}

func moveMapEntriesFirst(messages []*descriptorpb.DescriptorProto) {
	for _, message := range messages {
		var entries, others []*descriptorpb.DescriptorProto
		for _, nested := range message.NestedType {
			if nested.GetOptions().GetMapEntry() {
				entries = append(entries, nested)
			} else {
				others = append(others, nested)
			}
		}

		moveMapEntriesFirst(others)
		message.NestedType = append(entries, others...)
	}
}
