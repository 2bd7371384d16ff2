package backup

import (
	"bufio"
	"cmp"
	"compress/gzip"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"slices"
)

const (
	// expansionMax limits the size of a compressed file's contents, as a multiple of the file's
	// size. It bounds the memory that an untrusted file can claim, without limiting the amount of
	// state that a backup can hold. The limit also applies to every prefix of the file.
	expansionMax = 64
	// compressChunkBytes is how much input a paddingWriter accepts between checks of expansionMax.
	compressChunkBytes = 4 << 10
)

// paddingWriter compresses its input, and adds empty deflate blocks wherever the output would
// otherwise expand by more than expansionMax.
type paddingWriter struct {
	gzip       *gzip.Writer
	output     *countingWriter
	inputBytes int64
}

func (w *paddingWriter) Write(b []byte) (n int, err error) {
	for chunk := range slices.Chunk(b, compressChunkBytes) {
		w.inputBytes += int64(len(chunk))
		for w.inputBytes > expansionMax*w.output.bytes {
			if err := w.gzip.Flush(); err != nil {
				return n, err
			}
		}

		if _, err := w.gzip.Write(chunk); err != nil {
			return n, err
		}
		n += len(chunk)
	}
	return n, nil
}

type countingWriter struct {
	io.Writer
	bytes int64
}

func (w *countingWriter) Write(b []byte) (int, error) {
	n, err := w.Writer.Write(b)
	w.bytes += int64(n)
	return n, err
}

// compress writes the output of encode to file in gzip format, and returns the compressed size.
func compress(file io.Writer, encode func(io.Writer) error) (int64, error) {
	output := &countingWriter{Writer: file}
	w := &paddingWriter{gzip: gzip.NewWriter(output), output: output}
	if err := encode(w); err != nil {
		return 0, err
	}

	err := w.gzip.Close()
	return output.bytes, err
}

// sourceReader reads a compressed file. It keeps the first read error, so that a failure of the
// backup location is not mistaken for corruption.
type sourceReader struct {
	ctx   context.Context
	file  io.Reader
	bytes int64
	err   error
}

func (r *sourceReader) Read(b []byte) (n int, err error) {
	if r.err == nil {
		r.err = context.Cause(r.ctx)
	}
	if r.err != nil {
		return 0, r.err
	}

	n, err = r.file.Read(b)
	r.bytes += int64(n)
	if !errors.Is(err, io.EOF) {
		r.err = err
	}

	Moving(r.ctx)
	return n, err
}

// expansionLimiter returns decompressed data until it exceeds expansionMax.
type expansionLimiter struct {
	gzip   *gzip.Reader
	source *sourceReader
	bytes  int64
}

func (r *expansionLimiter) Read(b []byte) (int, error) {
	n, err := r.gzip.Read(b)
	r.bytes += int64(n)
	if r.bytes > expansionMax*r.source.bytes {
		return 0, fmt.Errorf("the contents are more than %d times as large as the file", expansionMax)
	}
	return n, err
}

// decompress passes the contents of a compressed file to decode, which must read to the end. The
// error matches ErrDamaged unless reading the file failed.
func decompress(ctx context.Context, name string, file io.Reader, decode func(io.Reader) error) error {
	source := &sourceReader{ctx: ctx, file: file}
	contents, err := gzip.NewReader(source)
	if err == nil {
		err = decode(&expansionLimiter{gzip: contents, source: source})
	}

	switch {
	case source.err != nil:
		return fmt.Errorf("read %s: %w", name, source.err)
	case err != nil:
		return corruptBackupError(name, "%.200v", err)
	}
	return nil
}

// putCompressed streams the output of encode to a compressed file.
func (t *backupDestination) putCompressed(
	ctx context.Context, name string, encode func(io.Writer) error,
) (fileRef, error) {
	upload := t.startUntrackedUpload(ctx, name)
	sum := sha256.New()
	buffered := bufio.NewWriter(io.MultiWriter(upload, sum, progressWriter{ctx}))

	size, err := compress(buffered, encode)
	if err == nil {
		err = buffered.Flush()
	}

	err = cmp.Or(upload.finish(err), err)
	if err != nil {
		return fileRef{}, fmt.Errorf("write %s: %w", name, err)
	}
	return fileRef{File: name, Bytes: size, SHA256: hex.EncodeToString(sum.Sum(nil))}, nil
}

// progressWriter reports each write as progress, because encoding a large file can take longer than
// Options.Timeout.
type progressWriter struct{ ctx context.Context }

func (w progressWriter) Write(b []byte) (int, error) {
	Moving(w.ctx)
	return len(b), nil
}
