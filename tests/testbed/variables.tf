variable "operator_cidr" {
  description = "The only addresses that may reach the hosts, such as 203.0.113.7/32."
  type        = string

  validation {
    condition     = can(cidrnetmask(var.operator_cidr)) && !endswith(var.operator_cidr, "/0")
    error_message = "Name the IPv4 range of your own machine. The tested programs are not hardened."
  }
}

variable "public_key_file" {
  description = "The SSH key for the user jaco-test."
  type        = string
  default     = "~/.ssh/id_ed25519.pub"
}

variable "hosts" {
  description = "The number of hosts."
  type        = number
  default     = 3

  validation {
    condition     = contains([3, 4, 5], var.hosts)
    error_message = "The tests need three to five hosts."
  }
}

variable "size" {
  description = "The size of each host. Burstable sizes distort benchmarks."
  type        = string
  default     = "Standard_D2s_v5"
}

variable "location" {
  description = "The Azure region."
  type        = string
  default     = "westeurope"
}
