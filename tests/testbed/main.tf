terraform {
  required_providers {
    azurerm = {
      source  = "hashicorp/azurerm"
      version = "~> 4.0"
    }
  }
}

provider "azurerm" {
  features {}
}

resource "azurerm_resource_group" "testbed" {
  name     = "jaco-testbed"
  location = var.location
}

resource "azurerm_virtual_network" "testbed" {
  name                = "testbed"
  resource_group_name = azurerm_resource_group.testbed.name
  location            = var.location
  address_space       = ["10.98.0.0/24"]
}

resource "azurerm_subnet" "hosts" {
  name                 = "hosts"
  resource_group_name  = azurerm_resource_group.testbed.name
  virtual_network_name = azurerm_virtual_network.testbed.name
  address_prefixes     = ["10.98.0.0/24"]
}

# Azure's default rules allow all traffic between the hosts, and none from the internet.
resource "azurerm_network_security_group" "hosts" {
  name                = "hosts"
  resource_group_name = azurerm_resource_group.testbed.name
  location            = var.location

  security_rule {
    name                       = "operator"
    priority                   = 100
    direction                  = "Inbound"
    access                     = "Allow"
    protocol                   = "Tcp"
    source_address_prefix      = var.operator_cidr
    source_port_range          = "*"
    destination_address_prefix = "*"
    destination_port_ranges    = ["22", "80", "8080"]
  }
}

resource "azurerm_subnet_network_security_group_association" "hosts" {
  subnet_id                 = azurerm_subnet.hosts.id
  network_security_group_id = azurerm_network_security_group.hosts.id
}

resource "azurerm_public_ip" "host" {
  count               = var.hosts
  name                = "node${count.index + 1}"
  resource_group_name = azurerm_resource_group.testbed.name
  location            = var.location
  allocation_method   = "Static"
}

resource "azurerm_network_interface" "host" {
  count               = var.hosts
  name                = "node${count.index + 1}"
  resource_group_name = azurerm_resource_group.testbed.name
  location            = var.location

  ip_configuration {
    name                          = "primary"
    subnet_id                     = azurerm_subnet.hosts.id
    private_ip_address_allocation = "Dynamic"
    public_ip_address_id          = azurerm_public_ip.host[count.index].id
  }
}

resource "azurerm_linux_virtual_machine" "host" {
  count                 = var.hosts
  name                  = "node${count.index + 1}"
  resource_group_name   = azurerm_resource_group.testbed.name
  location              = var.location
  size                  = var.size
  network_interface_ids = [azurerm_network_interface.host[count.index].id]
  custom_data           = filebase64("${path.module}/cloud-init.yaml")
  admin_username        = "jaco-test"

  admin_ssh_key {
    username   = "jaco-test"
    public_key = file(pathexpand(var.public_key_file))
  }

  os_disk {
    caching              = "ReadOnly"
    storage_account_type = "Premium_LRS"
    disk_size_gb         = 128
  }

  source_image_reference {
    publisher = "Debian"
    offer     = "debian-12"
    sku       = "12-gen2"
    version   = "latest"
  }
}

output "ssh" {
  description = "The value for --ssh."
  value       = join(",", formatlist("jaco-test@%s", azurerm_public_ip.host[*].ip_address))
}
