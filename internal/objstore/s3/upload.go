package s3

import (
	"bytes"
	"context"
	"crypto/md5"
	"encoding/base64"
	"errors"
	"io"
	"net/http"
	"time"

	"github.com/minio/minio-go/v7"

	"github.com/multiraftd/multiraftd/internal/objstore"
)

const (
	// uploadPartBytes is the size of one part of a multipart upload. S3 allows 10,000 parts per
	// upload. An upload holds one part in memory.
	uploadPartBytes = 8 << 20
	// abortTimeout limits the cleanup after a failed multipart upload.
	abortTimeout = 5 * time.Second
	// uploadsPerPageMax is the largest page of a listing of multipart uploads that S3 allows.
	uploadsPerPageMax = 1000
)

// Put uploads a file. It implements backup.Place.
func (b *Bucket) Put(ctx context.Context, name string, content io.Reader) error {
	// Buffers the first upload part, which is the whole content of most backup files.
	var part bytes.Buffer
	n, err := io.CopyN(&part, content, uploadPartBytes)
	options := b.uploadOptions(n)

	switch {
	case errors.Is(err, io.EOF): // the content fits in one part
		err = b.retrier.Do(ctx, func() error { return b.putOnce(ctx, name, part.Bytes(), options) })
	case err != nil:
	case b.streamsLargeUploads:
		options.DisableMultipart, options.SendContentMd5, options.Progress = false, false, uploadProgressReporter{ctx}
		_, err = b.s3Client.Client.PutObject(ctx, b.bucketName, b.keyPrefix+name, io.MultiReader(&part, content), -1,
			options)
	default:
		err = b.putInParts(ctx, b.keyPrefix+name, &part, content, options)
	}
	return b.wrapErrorWithAdvice(err)
}

// putOnce uploads data in a single request.
func (b *Bucket) putOnce(ctx context.Context, name string, data []byte, options minio.PutObjectOptions) error {
	options.Progress = uploadProgressReporter{ctx}
	_, err := b.s3Client.Client.PutObject(ctx, b.bucketName, b.keyPrefix+name, bytes.NewReader(data), int64(len(data)),
		options)
	return err
}

// putInParts uploads part and then rest. Unlike the multipart upload of the minio client, it repeats
// each request with b.retrier, and aborts the upload even if ctx has ended.
func (b *Bucket) putInParts(
	ctx context.Context, key string, part *bytes.Buffer, rest io.Reader, options minio.PutObjectOptions,
) (err error) {
	var id string
	err = b.retrier.Do(ctx, func() (err error) {
		id, err = b.s3Client.NewMultipartUpload(ctx, b.bucketName, key, options)
		return err
	})
	if err != nil {
		return err
	}

	defer func() {
		if err != nil {
			ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), abortTimeout)
			defer cancel()
			_ = b.s3Client.AbortMultipartUpload(ctx, b.bucketName, key, id) // AbortUploads repeats it later
		}
	}()

	var parts []minio.CompletePart
	var size int64
	for part.Len() > 0 {
		stored, err := b.putPart(ctx, key, id, len(parts)+1, part.Bytes())
		if err != nil {
			return err
		}
		parts = append(parts, stored)
		size += int64(part.Len())

		part.Reset()
		if _, err := part.ReadFrom(io.LimitReader(rest, uploadPartBytes)); err != nil {
			return err
		}
	}

	return b.retrier.Do(ctx, func() error { return b.completeUpload(ctx, key, id, parts, size) })
}

func (b *Bucket) putPart(ctx context.Context, key, id string, number int, data []byte) (minio.CompletePart, error) {
	var options minio.PutObjectPartOptions
	if b.sendsMD5 {
		sum := md5.Sum(data)
		options.Md5Base64 = base64.StdEncoding.EncodeToString(sum[:])
	}

	var stored minio.ObjectPart
	err := b.retrier.Do(ctx, func() (err error) {
		body := reportingBody{bytes.NewReader(data), ctx}
		stored, err = b.s3Client.PutObjectPart(ctx, b.bucketName, key, id, number, body, int64(len(data)), options)
		return err
	})
	return minio.CompletePart{PartNumber: number, ETag: stored.ETag}, err
}

// completeUpload also succeeds if an earlier attempt has completed the upload, and its response was
// lost. A backup writes a large file only once, so the size identifies the object.
func (b *Bucket) completeUpload(ctx context.Context, key, id string, parts []minio.CompletePart, size int64) error {
	_, err := b.s3Client.CompleteMultipartUpload(ctx, b.bucketName, key, id, parts, minio.PutObjectOptions{})
	if err == nil {
		return nil
	}

	info, statErr := b.s3Client.StatObject(ctx, b.bucketName, key, minio.StatObjectOptions{})
	switch {
	case statErr == nil && info.Size == size:
		return nil
	case statErr != nil && statusOf(statErr) != http.StatusNotFound && statusOf(err) == http.StatusNotFound:
		return statErr // the outcome is still unknown
	}
	return err
}

// AbortUploads deletes the incomplete multipart uploads for which isAbandoned returns true. A listing
// of objects does not show them, although they take up space. It does nothing if the credentials or
// the object store do not allow it.
func (b *Bucket) AbortUploads(ctx context.Context, isAbandoned func(objstore.File) bool) error {
	err := b.abortUploads(ctx, isAbandoned)
	switch statusOf(err) {
	case http.StatusForbidden, http.StatusMethodNotAllowed, http.StatusNotImplemented:
		return nil
	}
	return b.wrapErrorWithAdvice(err)
}

func (b *Bucket) abortUploads(ctx context.Context, isAbandoned func(objstore.File) bool) error {
	for page := (minio.ListMultipartUploadsResult{IsTruncated: true}); page.IsTruncated; {
		key, id := page.NextKeyMarker, page.NextUploadIDMarker
		err := b.retrier.Do(ctx, func() (err error) {
			page, err = b.s3Client.ListMultipartUploads(ctx, b.bucketName, b.keyPrefix, key, id, "", uploadsPerPageMax)
			return err
		})
		if err != nil {
			return err
		}

		for _, upload := range page.Uploads {
			name, _ := b.fileNameOf(upload.Key)
			if !isAbandoned(objstore.File{Name: name, Modified: upload.Initiated}) {
				continue
			}

			err := b.retrier.Do(ctx, func() error {
				return b.s3Client.AbortMultipartUpload(ctx, b.bucketName, upload.Key, upload.UploadID)
			})
			if err != nil && minio.ToErrorResponse(err).Code != minio.NoSuchUpload {
				return err
			}
			objstore.ReportProgress(ctx)
		}
	}
	return nil
}

// uploadProgressReporter marks the backup as making progress, so that a long upload does not hit
// the backup's inactivity timeout. The minio client calls Read with the bytes that it has sent.
type uploadProgressReporter struct{ ctx context.Context }

func (m uploadProgressReporter) Read(p []byte) (int, error) {
	objstore.ReportProgress(m.ctx)
	return len(p), nil
}

// reportingBody does the same for a part of a multipart upload.
type reportingBody struct {
	io.ReadSeeker
	ctx context.Context
}

func (r reportingBody) Read(p []byte) (int, error) {
	objstore.ReportProgress(r.ctx)
	return r.ReadSeeker.Read(p)
}
