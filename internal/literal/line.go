package literal

import (
	"bufio"
	"errors"
	"io"
)

// ReadLine reads through the next newline or to the end of the input. It returns io.EOF only if no
// bytes remain, and tooLong if the line exceeds most bytes.
func ReadLine(in *bufio.Reader, most int, tooLong error) ([]byte, error) {
	var whole []byte
	for {
		part, err := in.ReadSlice('\n')
		if len(whole)+len(part) > most {
			return nil, tooLong
		}
		whole = append(whole, part...)
		switch {
		case errors.Is(err, bufio.ErrBufferFull):
			continue
		case err == io.EOF && len(whole) > 0:
			return whole, nil
		}
		return whole, err
	}
}
