package s3

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"

	"github.com/minio/minio-go/v7"

	"github.com/multiraftd/multiraftd/internal/objstore"
)

// Get opens a file for download and returns its size. It implements backup.Place.
func (b *Bucket) Get(ctx context.Context, name string) (io.ReadCloser, int64, error) {
	d := &resumableDownload{ctx: ctx, bucket: b, objectKey: b.keyPrefix + name}
	err := b.retrier.Do(ctx, func() (err error) {
		d.body, d.object, _, err = b.s3Client.GetObject(ctx, b.bucketName, d.objectKey, minio.GetObjectOptions{})
		return err
	})
	if err != nil {
		return nil, 0, b.wrapErrorWithAdvice(err)
	}
	return d, d.object.Size, nil
}

// resumableDownload reads an object. If the connection breaks, it resumes at the current position.
type resumableDownload struct {
	ctx        context.Context
	bucket     *Bucket
	objectKey  string
	object     minio.ObjectInfo
	readOffset int64
	body       io.ReadCloser // nil after the connection has broken
}

// Read never reports a broken connection as io.ErrUnexpectedEOF, which would mean a truncated file.
func (d *resumableDownload) Read(p []byte) (n int, err error) {
	if d.readOffset >= d.object.Size {
		if d.body == nil {
			return 0, io.EOF
		}
		return d.body.Read(p)
	}

	err = d.bucket.retrier.Do(d.ctx, func() (err error) {
		n, err = d.readOrReconnect(p)
		return err
	})
	if errors.Is(err, io.ErrUnexpectedEOF) {
		return n, fmt.Errorf("the download from %s was interrupted: %v", d.bucket.endpoint, err)
	}
	return n, d.bucket.wrapErrorWithAdvice(err)
}

func (d *resumableDownload) readOrReconnect(p []byte) (n int, err error) {
	for range requestTriesMax {
		if d.body == nil {
			if err := d.reopenAtReadOffset(); err != nil {
				return 0, err
			}
		}

		n, err = d.body.Read(p)
		d.readOffset += int64(n)
		if err != nil {
			_ = d.Close() // the response has ended either way
		}
		if n > 0 || err == nil {
			return n, nil
		}
		if d.ctx.Err() != nil {
			return 0, err
		}
	}
	return 0, fmt.Errorf("%w (%v)", io.ErrUnexpectedEOF, err)
}

func (d *resumableDownload) reopenAtReadOffset() (err error) {
	var o minio.GetObjectOptions
	if err := errors.Join(o.SetRange(d.readOffset, d.object.Size-1), o.SetMatchETag(d.object.ETag)); err != nil {
		return err
	}

	d.body, _, _, err = d.bucket.s3Client.GetObject(d.ctx, d.bucket.bucketName, d.objectKey, o)
	if statusOf(err) == http.StatusPreconditionFailed { // only the manifest is ever replaced
		return objstore.ErrChanged
	}
	return err
}

func (d *resumableDownload) Close() error {
	if d.body == nil {
		return nil
	}

	body := d.body
	d.body = nil
	return body.Close()
}
