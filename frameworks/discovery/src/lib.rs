//! Service discovery: an HAProxy load balancer and a DNS server.
