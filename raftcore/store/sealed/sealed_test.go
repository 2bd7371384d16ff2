package sealed

import (
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/multiraftd/multiraftd/test/testkit"
)

func exampleFile(t testing.TB) (file []byte) {
	var w Writer
	var b RunBuilder
	for _, isInline := range []bool{false, true} {
		b.Reset(fmt.Sprint(isInline), isInline)
		b.Add(7, []byte("one"), Checksum([]byte("one")))
		b.Add(300, []byte("two"), Checksum([]byte("two")))
		w.AddRun(&b)
	}

	w.Finish()
	testkit.Must(t, w.Drain(16, true, func(part []byte) error {
		file = append(file, part...)
		return nil
	}))
	return file
}

// readAll returns a line for each value, and fails like a reader of the store.
func readAll(file []byte) (lines []string, err error) {
	runs, err := ReadFooter(int64(len(file)), func(offset int64, length int) ([]byte, error) {
		return file[offset:][:length], nil
	})
	if err != nil {
		return nil, err
	}

	for _, r := range runs {
		run := file[r.Offset:][:r.CopyOffset()]
		if _, err := ParseDirectory(file[r.Offset+r.CopyOffset():][:r.DirectoryBytes],
			r.DirectoryChecksum); err != nil {
			return nil, err
		}

		d, err := ParseDirectory(run[:r.DirectoryBytes], r.DirectoryChecksum)
		if err != nil {
			return nil, err
		}

		for _, item := range d.Between(r.First, r.Last) {
			if int(item.Offset)+int(item.Length) > len(run) {
				return nil, ErrCorrupt
			}

			value := run[item.Offset:][:item.Length]
			if !d.IsInline && Checksum(value) != item.Checksum {
				return nil, ErrCorrupt
			}
			lines = append(lines, fmt.Sprintf("%s %d %s", r.Series, item.Suffix, value))
		}
	}
	return lines, nil
}

// Stored files must stay readable, so the bytes may change only with the format version.
func TestFormatIsStable(t *testing.T) {
	const want = "00020703e9b2942aa50203a3b3d852" + "6f6e6574776f" + "00020703e9b2942aa50203a3b3d852" +
		"010207036f6e65a5020374776f" + "010207036f6e65a5020374776f" +
		"020566616c736507a5020f335a891306047472756507a5020d14b50f9000" + "1e000000aecdc111010000006d727365616c6564"

	file := exampleFile(t)
	if got := hex.EncodeToString(file); got != want {
		t.Errorf("file = %s, want %s", got, want)
	}

	lines, err := readAll(file)
	if want := []string{"false 7 one", "false 300 two", "true 7 one", "true 300 two"}; !slices.Equal(lines, want) {
		t.Errorf("readAll() = %q, %v, want %q", lines, err, want)
	}
}

func TestEveryFlippedBitAndTruncationIsDetected(t *testing.T) {
	intact := exampleFile(t)
	for bit := range 8 * len(intact) {
		flipped := slices.Clone(intact)
		flipped[bit/8] ^= 1 << (bit % 8)

		for _, file := range [][]byte{flipped, intact[:bit/8]} {
			if lines, err := readAll(file); !errors.Is(err, ErrCorrupt) {
				t.Fatalf("readAll(%x) = %q, %v, want ErrCorrupt", file, lines, err)
			}
		}
	}
}

func FuzzFile(f *testing.F) {
	file := exampleFile(f)
	f.Add(file)
	f.Fuzz(func(t *testing.T, file []byte) {
		// A correct checksum lets the input reach the parser.
		if end := len(file) - trailerBytes; end >= 0 {
			file = slices.Clone(file)
			length := min(end, int(binary.LittleEndian.Uint32(file[end:])))
			binary.LittleEndian.PutUint32(file[end+4:], Checksum(file[end-length:end]))
		}

		if _, err := readAll(file); err != nil && !errors.Is(err, ErrCorrupt) {
			t.Fatalf("readAll() = %v, want nil or ErrCorrupt", err)
		}
	})
}

func FuzzDirectory(f *testing.F) {
	f.Add([]byte{0, 1, 7, 3, 1, 2, 3, 4})
	f.Add([]byte{1, 2, 7, 1, 'a', 1, 0})
	f.Fuzz(func(t *testing.T, encoded []byte) {
		d, err := ParseDirectory(encoded, Checksum(encoded))
		if err != nil {
			return
		}

		for _, item := range d.Items {
			if found := d.Between(item.Suffix, item.Suffix); len(found) != 1 || found[0] != item {
				t.Fatalf("Between(%d) = %v, want %v", item.Suffix, found, item)
			}
			if d.IsInline && len(d.InlineValue(item)) != int(item.Length) {
				t.Fatalf("InlineValue(%v) has another length", item)
			}
		}
	})
}
