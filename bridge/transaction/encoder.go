package transaction

import (
	"bytes"
	"encoding/gob"
	"sync"
)

// recordEncoder encodes redo records with gob. A gob stream begins with a description of its types, and building that
// description costs more than encoding a small record. A recordEncoder builds it once and copies it into each record,
// so every record can still be decoded by itself.
type recordEncoder struct {
	encoder         *gob.Encoder
	output          bytes.Buffer
	typeDescription []byte
}

// recordEncoders holds idle *recordEncoder values.
var recordEncoders sync.Pool

func newRecordEncoder() (*recordEncoder, error) {
	e := &recordEncoder{}
	e.encoder = gob.NewEncoder(&e.output)
	// Encode the same value twice. The output is the type description followed by two equal values.
	if err := e.encoder.Encode(&storedRecord{}); err != nil {
		return nil, err
	}
	firstLength := e.output.Len()
	if err := e.encoder.Encode(&storedRecord{}); err != nil {
		return nil, err
	}
	valueLength := e.output.Len() - firstLength
	e.typeDescription = e.output.Bytes()[:firstLength-valueLength]
	return e, nil
}

// encodeStoredRecord returns the gob encoding of a record, which is expected to need about sizeHint bytes.
func encodeStoredRecord(stored *storedRecord, sizeHint int) (data []byte, err error) {
	e, ok := recordEncoders.Get().(*recordEncoder)
	if !ok {
		if e, err = newRecordEncoder(); err != nil {
			return nil, err
		}
	}
	e.output = *bytes.NewBuffer(append(make([]byte, 0, len(e.typeDescription)+sizeHint), e.typeDescription...))
	if err := e.encoder.Encode(stored); err != nil {
		return nil, err
	}
	data, e.output = e.output.Bytes(), bytes.Buffer{}
	recordEncoders.Put(e)
	return data, nil
}
