// Gets each sample of the program json-kinds with a client from OpenAPI Generator, and puts it back.
//
//	roundtrip URL ROUNDS KIND...
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"reflect"
	"strconv"

	"roundtrip/client"
)

func start(api reflect.Value, operation string) reflect.Value {
	return api.MethodByName(operation).Call([]reflect.Value{reflect.ValueOf(context.Background())})[0]
}

func execute(request reflect.Value) (reflect.Value, error) {
	results := request.MethodByName("Execute").Call(nil)
	err, _ := results[2].Interface().(error)
	return results[0], err
}

// withBody calls the request's setter for the body, which is named after the body's type. It sets no body for a nil pointer.
func withBody(request, body reflect.Value) (reflect.Value, error) {
	if body.Kind() == reflect.Pointer {
		if body.IsNil() {
			return request, nil
		}
		body = body.Elem()
	}
	for index := range request.NumMethod() {
		if name := request.Type().Method(index).Name; name == "Execute" || name == "Timeout" {
			continue
		}
		setter := request.Method(index)
		if !body.CanConvert(setter.Type().In(0)) {
			return request, fmt.Errorf("the reply is a %v, but the body is a %v", body.Type(), setter.Type().In(0))
		}
		return setter.Call([]reflect.Value{body.Convert(setter.Type().In(0))})[0], nil
	}
	return request, nil
}

func roundTrip(api reflect.Value, kind string) error {
	sample, err := execute(start(api, "KindsGet"+kind))
	if err != nil {
		return err
	}
	request, err := withBody(start(api, "KindsPut"+kind), sample)
	if err != nil {
		return err
	}
	_, err = execute(request)
	return err
}

func main() {
	configuration := client.NewConfiguration()
	configuration.Servers = client.ServerConfigurations{{URL: os.Args[1]}}
	api := reflect.ValueOf(client.NewAPIClient(configuration).KindsAPI)
	rounds, err := strconv.Atoi(os.Args[2])
	if err != nil {
		log.Fatal(err)
	}
	for _, kind := range os.Args[3:] {
		for range rounds {
			if err := roundTrip(api, kind); err != nil {
				fmt.Printf("%s: %.300v\n", kind, err)
				break
			}
		}
	}
}
