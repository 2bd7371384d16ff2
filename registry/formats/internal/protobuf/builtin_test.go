package protobuf

import (
	"os"
	"path/filepath"
	"testing"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/types/descriptorpb"

	"github.com/multiraftd/multiraftd/registry/schema"
)

func TestBuiltinsMatchPythonClient(t *testing.T) {
	bin := os.Getenv("REGISTRY_TEST_BIN")
	if bin == "" {
		t.Skip("REGISTRY_TEST_BIN is not set; run make test-registry")
	}

	data, err := os.ReadFile(filepath.Join(bin, "registry/schemas/builtins.binpb"))
	if err != nil {
		t.Fatal(err)
	}

	var files descriptorpb.FileDescriptorSet
	err = proto.Unmarshal(data, &files)
	if err != nil || len(files.File) <= len(googleTypes) {
		t.Fatalf("the client has %d files, want more than %d: %v", len(files.File), len(googleTypes), err)
	}

	for _, want := range files.File {
		t.Run(want.GetName(), func(t *testing.T) {
			importer, err := Parse(schema.Source{Text: `import "` + want.GetName() + `";`})
			if err != nil {
				t.Fatal(err)
			}

			// prepare fills in json_name. The file options only configure code generators.
			err = new(budget).prepare(want.ProtoReflect(), "")
			if err != nil {
				t.Fatal(err)
			}
			want.Options = nil

			got := protodesc.ToFileDescriptorProto(importer.(*parsed).file.Imports().Get(0))
			if !proto.Equal(got, want) {
				t.Errorf("built-in file = %v\nwant %v", got, want)
			}
		})
	}
}
