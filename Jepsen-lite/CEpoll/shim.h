// Declarations that Swift's Glibc module omits: epoll, eventfd and timerfd, accept4 (for
// connections that child processes do not inherit), and thread naming.
#pragma once
#include <pthread.h>
#include <sys/epoll.h>
#include <sys/eventfd.h>
#include <sys/socket.h>
#include <sys/timerfd.h>

extern int accept4(int, struct sockaddr *, socklen_t *, int);
extern int pthread_setname_np(pthread_t, const char *);
