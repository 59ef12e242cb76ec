package main

import (
	"math/rand"
	"strings"
)

// values returns the next value of one client.
type values func() string

// newValues generates values of the same form as kvbench's Values.
func newValues(random *rand.Rand) values {
	constant := strings.Repeat("v", *valueSize)
	if !*distinct {
		return func() string { return constant }
	}
	value := []byte(constant)
	half := value[:(len(value)+1)/2]
	return func() string {
		random.Read(half)
		for i := range half {
			half[i] = '0' + half[i]%64
		}
		return string(value)
	}
}
