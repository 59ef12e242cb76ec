// The fault library has no API. When preloaded, it interposes libc calls and is controlled through
// the control file defined in fault_control.h. Without its environment variables, it forwards every
// call unchanged.
#ifndef FAULT_INJECTOR_H
#define FAULT_INJECTOR_H
#endif
